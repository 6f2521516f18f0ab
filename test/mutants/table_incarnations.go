package main

const (
	witnessIncarnationFile = "witnessd/pair/incarnation.go"
	agentIncarnationFile   = "agent/hold/incarnation.go"
)

// incarnations are mistakes about copies of a host (R17) and about break glass (R18).
func incarnations() []mutant {
	clone, breakGlass := []try{scenario("TestClone")}, []try{scenario("TestBreakGlass")}
	return []mutant{
		{"newest-incarnation-speaks", "R17", "A new incarnation is a reboot.",
			one(witnessIncarnationFile, "return holder == rep.Incarnation", "return true"), clone},
		{"new-leader-takes-the-first", "R17", "The first machine to call is the host.",
			one(witnessIncarnationFile, "now >= w.Since.Add(r.LongestLease+w.InitialInterval)", "now >= w.Since"), clone},
		{"witness-ignores-partner-lease", "R17", "A host that the leader does not hear is gone.",
			one(witnessIncarnationFile, `p.Report.PartnerIncarnation != "" &&`, "false &&"), clone},
		{"partner-grants-to-any-incarnation", "R17", "The certificate proves who calls.",
			one(agentIncarnationFile, "sameIncarnation(s.partnerIncumbent(now), msg.Incarnation)", "true"), clone},
		{"partner-ignores-the-witness", "R17", "A partner that is not heard is gone.",
			one(agentIncarnationFile, `s.claim.named != "" &&`, "false &&"), clone},
		{"copy-forgets", "R17", "The witness refuses a copy again after its reboot.",
			one(agentIncarnationFile, "	s.saveFile(o)\n", ""), clone},
		{"late-report-proves-a-copy", "R17", "A report that arrives now is of a host that runs now.",
			one(witnessIncarnationFile, "	a.Refused = ReasonDuplicateHost\n",
				"	a.Refused, a.IncumbentAge = ReasonDuplicateHost, max(1, e.Receipt.Sub(own.At))\n"), []try{sim()}},
		{"override-beside-the-partner", "R18", "The operator has typed that it is off.",
			one("agent/hold/override.go", "case s.partnerMet && now", "case false && now"), breakGlass},
		{"override-not-passed-on", "R18", "The host tells the witness itself.",
			one(partnerFile, "mirror, msg.Override, now", "mirror, false, now"), breakGlass},
		{"override-in-the-next-epoch", "R18", "The host knows the highest epoch.",
			one("agent/hold/override.go", "step := Epoch(overrideEpochs)", "step := Epoch(1)"), breakGlass},
	}
}
