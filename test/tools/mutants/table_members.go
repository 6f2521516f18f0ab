package main

// membershipMutants returns bugs in forming a pair, replacing its mirror and removing the pair (R16).
func membershipMutants() []mutant {
	return []mutant{
		{"mirror-replaced-in-the-same-epoch", "R16", "The primary is unchanged, so the epoch can stay.",
			oneEdit(applyFile, `	r.Mirror = b.Member.Host
	r.Epoch++
`, `	r.Mirror = b.Member.Host
`),
			[]command{scenario("TestHostsOfAPairChange")}},
		{"mirror-replaced-while-leased", "R16", "The new mirror will catch up.",
			oneEdit(applyFile, `	case r.Right != RightSole:
		return Fact{}, refuse(ReasonRightSole,`, `	case r.Right == 0:
		return Fact{}, refuse(ReasonRightSole,`),
			[]command{scenario("TestHostsOfAPairChange")}},
		{"new-mirror-assumed-known", "R16", "The primary learns of its new mirror with its next heartbeat.",
			oneEdit(applyFile, `	r.Members[r.memberIndex(r.Primary)].LinkAddress = ""
`, ""),
			[]command{scenario("TestHostsOfAPairChange")}},
		{"formed-on-a-busy-instance", "R16", "A new pair has an epoch of its own.",
			oneEdit(formFile, "q.require(!s.Report.OtherRight,", "q.require(true,"),
			[]command{scenario("TestMutantsOfForming")}},
		{"formed-without-a-file", "R16", "Both hosts are reporting, so the pair can start.",
			oneEdit(formFile,
				"q.require(s.Report.FileKnown,", "q.require(true,"),
			[]command{scenario("TestForming")}},
		{"removed-without-acknowledgment", "R16", "The operator wants the pair removed; the host will find out later.",
			oneEdit(procedureFile, "case late && r.Procedure.HostOff == r.Primary:", "case late:"),
			[]command{scenario("TestMutantsOfOrders")}},
		{"unmanaged-while-leased", "R16", "The pair is being removed, so its database needs no more management.",
			[]edit{
				{operateFile, `	case s.wantHeld(now):
`, `	case s.epoch.order == OrderUnmanage:
		return OpLetGo
	case s.wantHeld(now):
`},
			},
			[]command{scenario("TestHostsOfAPairChange")}},
		{"removed-host-not-fenced", "R16", "A database that is no longer managed should be left as it is.",
			oneEdit(leaseFile,
				"copying := s.engine.Running && s.engine.Role == RoleMirror",
				"copying := true"),
			[]command{scenario("TestMutantsOfForgetting")}},
	}
}
