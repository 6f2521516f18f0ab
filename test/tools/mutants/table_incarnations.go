package main

const (
	witnessIncarnationFile = "witnessd/pair/incarnation.go"
	agentIncarnationFile   = "agent/lease/incarnation.go"
)

// incarnationMutants returns bugs in the handling of cloned hosts (R17) and of break glass (R18).
func incarnationMutants() []mutant {
	clone, breakGlass := []command{scenario("TestClone")}, []command{scenario("TestBreakGlass")}
	return []mutant{
		{"newest-incarnation-wins", "R17", "A new incarnation always means a reboot.",
			oneEdit(witnessIncarnationFile, "return holder == rep.Incarnation", "return true"), clone},
		{"new-leader-admits-first-caller", "R17", "The first machine to connect is the real host.",
			oneEdit(witnessIncarnationFile, "now >= w.Since.Add(r.LongestLease+w.InitialInterval)", "now >= w.Since"), clone},
		{"witness-ignores-partner-lease", "R17", "A host that does not report to the leader is down.",
			oneEdit(witnessIncarnationFile, `p.Report.PartnerIncarnation != "" &&`, "false &&"), clone},
		{"partner-grants-to-any-incarnation", "R17", "The certificate identifies the caller.",
			oneEdit(agentIncarnationFile, "sameIncarnation(s.partnerIncumbent(now), msg.Incarnation)", "true"), clone},
		{"partner-ignores-the-witness", "R17", "An unreachable partner is down.",
			oneEdit(agentIncarnationFile, `s.peer.named != "" &&`, "false &&"), clone},
		{"clone-flag-not-saved", "R17", "The witness will reject the clone again after it reboots.",
			oneEdit(agentIncarnationFile, "	s.saveFile(o)\n", ""), clone},
		{"late-report-proves-clone", "R17", "A report that arrives now comes from a host that is running now.",
			oneEdit(witnessIncarnationFile, "	a.Refused = ReasonDuplicateHost\n",
				"	a.Refused, a.IncumbentAge = ReasonDuplicateHost, max(1, e.Receipt.Sub(own.At))\n"), []command{sim()}},
		{"override-with-reachable-partner", "R18", "The operator confirmed that the partner is off.",
			oneEdit("agent/lease/override.go", "case s.peer.met && now", "case false && now"), breakGlass},
		{"longer-lease-overrules-break-glass", "R12 R18", "The host has waited until its partner's report expired.",
			oneEdit("witnessd/pair/override.go", "w.challengeOf(*r, h).answered >= w.override.since", "true"),
			[]command{scenario("TestBreakGlassAfterMissedPolicy")}},
		{"break-glass-beats-awaited-primary", "R18", "A primary that has not reported to this leader is off.",
			oneEdit(rollCallFile, ".Contact == Awaited:", ".Contact == Awaited && e.host != r.Primary:"),
			[]command{scenario("TestBreakGlassAndNewLeader")}},
		{"break-glass-challenge-withheld", "R18", "No host gets an answer while one is ahead of the record.",
			oneEdit("witnessd/pair/step.go", "!w.contestsOverride(&r, e.Host, e.Receipt)", "true"),
			[]command{scenario("TestBreakGlassAndNewLeader")}},
		{"backlog-overrules-break-glass", "R18", "A report of this term has not waited for long.",
			oneEdit("witnessd/pair/override.go", "w.challengeOf(*r, h).answered >= w.override.since",
				"w.lastKnown(*r, h).Report.TermHeard == w.Term"),
			[]command{scenario("TestBreakGlassAndFrozenLeader")}},
		{"break-glass-beats-awaited-mirror", "R18", "Only the primary can overrule a break glass.",
			oneEdit(rollCallFile, ".Contact == Awaited:", ".Contact == Awaited && e.host != r.Mirror:"),
			[]command{scenario("TestOldBreakGlassAndNewLeader")}},
		{"break-glass-beats-restarted-agent", "R18", "A primary that reports no database has none running.",
			oneEdit(rollCallFile, "&& restarts &&", "&& restarts && false &&"),
			[]command{scenario("TestOldBreakGlassAndNewLeader")}},
		{"override-not-relayed", "R18", "The overriding host notifies the witness itself.",
			oneEdit(partnerFile, "mirror, msg.Override, now", "mirror, false, now"), breakGlass},
		{"override-in-the-next-epoch", "R18", "The host knows the highest epoch.",
			oneEdit("agent/lease/override.go", "step := protocol.Epoch(overrideEpochs)", "step := protocol.Epoch(1)"),
			breakGlass},
	}
}
