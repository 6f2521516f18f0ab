package main

// restartMutants returns bugs in what an agent or a database may do after a restart (R10).
func restartMutants() []mutant {
	return []mutant{
		{"restart-gate-off", "R10", "The lease is still valid, so the database may reopen immediately.",
			oneEdit(leaseFile, "if now < s.promise || !s.restartGateOpen(now) {", "if now < s.promise {"),
			[]command{whole("TestRestartGate")}},
		{"gate-opened-by-late-response", "R10", "Any response shows that the witness still agrees.",
			oneEdit(recordFile, `	if sent >= s.run.gateClosedAt {
		s.run.gatePassed = true
	}
`, `	s.run.gatePassed = true
`),
			[]command{scenario("TestMutantsOfRights")}},
		{"mark-starts-stopped-database", "R10",
			"The mark allows this host to accept writes, so its database may be started.",
			[]edit{
				{operateFile, "case s.run.mark != Mark{}:", "case false:"},
				{commitsFile, "if s.run.mark != (Mark{}) && !(e.Running && e.Role == RolePrimary) {", "if false {"},
			},
			[]command{scenario("TestRestart")}},
		{"not-fenced-after-restart", "R10",
			"A running database can be left alone, because its agent was down only briefly.",
			oneEdit(leaseFile, "case s.allowed || (s.engineObserved && s.runsAsPrimary() && s.File.Epoch > 0):",
				"case s.allowed:"),
			[]command{whole("TestRestartGate")}},
	}
}
