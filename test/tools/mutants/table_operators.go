package main

// operatorMutants returns bugs in operations that an operator requests (R13, R14).
func operatorMutants() []mutant {
	return []mutant{
		{"forced-without-host-off", "R14", "The operator accepted data loss, so no other confirmation is needed.",
			[]edit{
				{procedureFile, `	case r.Right == RightSole && silent && req.HostOff == "" && !req.CanFence:
`,
					`	case r.Right == RightSole && silent && req.HostOff == "" && !req.CanFence && !req.AcceptLoss:
`},
				{procedureFile, `	case p.HostOff == r.Primary:
		return step(StepWithhold,`, `	case p.AcceptLoss:
		return step(StepWithhold,`},
			},
			[]command{scenario("TestForcedFailover")}},
		{"forced-while-mirror-sees-primary", "R14",
			"The operator declared the host off, so it does not matter that its agent responds.",
			[]edit{
				{verdictFile, "q.require(s.Heard && !s.Report.HearsPartner,", "q.require(s.Heard,"},
				{procedureFile, `	case r.Right == RightSole && silent && mirror.Heard && mirror.Report.HearsPartner:
`,
					`	case r.Right == RightSole && silent && !mirror.Heard && mirror.Report.HearsPartner:
`},
			},
			[]command{scenario("TestForcedFailover")}},
		{"forced-while-witness-sees-primary", "R14",
			"The primary was asked to step down and did not, so it can be overruled.",
			oneEdit(verdictFile,
				"\t\tq.require(w.isUnreachable(r, r.Primary, now),", "\t\tq.require(true,"),
			[]command{scenario("TestMutantsOfOrders")}},
		{"fence-failure-ignored", "R14", "The fencing command has exited, so the host is fenced.",
			oneEdit(procedureFile, "case w.fence.done && w.fence.ok:", "case w.fence.done:"),
			[]command{scenario("TestForcedFailover")}},
		{"leases-not-withheld", "R14", "A primary that still requests leases is healthy and will step down.",
			oneEdit(stepFile, `	case leasesWithheld(r):
		a.Refused = ReasonWithheld
`, ""),
			[]command{scenario("TestForcedFailover")}},
		{"mirror-does-not-withhold", "R14", "Withholding the witness's leases is enough to stop the primary.",
			oneEdit(partnerFile,
				"case s.epoch.order == OrderWithhold && s.epoch.orderEpoch == s.File.Epoch && e.Message.Revision <= s.File.Revision:",
				"case s.epoch.order == OrderWithhold && s.epoch.orderEpoch > s.File.Epoch:"),
			[]command{scenario("TestForcedFailover")}},
		{"stale-operator-epoch-accepted", "R14",
			"The operator wants the other host, even if the epoch has changed since the request.",
			oneEdit("witnessd/pair/request.go", "case e.Epoch != 0 && e.Epoch != r.Epoch:", "case e.Epoch > r.Epoch:"),
			[]command{scenario("TestMutantsOfOrders")}},
		{"abort-without-reinstatement", "R13 R9", "After an aborted switchover the primary resumes by itself.",
			oneEdit(procedureFile, "case now >= w.promotionDeadline(r, now), w.hasLostMirror(r, now):",
				"case r.Last == nil && now >= w.promotionDeadline(r, now):"),
			[]command{scenario("TestRelease")}},
	}
}
