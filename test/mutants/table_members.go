package main

// membershipMutants returns bugs in forming a pair, replacing its mirror and removing the pair (R16).
func members() []mutant {
	return []mutant{
		{"mirror-replaced-in-the-same-epoch", "R16", "The primary is unchanged, so the epoch can stay.",
			one(applyFile, `	r.Mirror = b.Member.Host
	r.Epoch++
`, `	r.Mirror = b.Member.Host
`),
			[]try{scenario("TestHostsOfAPairChange")}},
		{"mirror-replaced-while-leased", "R16", "The new mirror will catch up.",
			one(applyFile, `	case r.Right != RightSole:
		return Fact{}, refuse(ReasonRightSole,`, `	case r.Right == 0:
		return Fact{}, refuse(ReasonRightSole,`),
			[]try{scenario("TestHostsOfAPairChange")}},
		{"new-mirror-assumed-known", "R16", "The primary learns of its new mirror with its next heartbeat.",
			one(applyFile, `	r.Members[r.memberIndex(r.Primary)].LinkAddress = ""
`, ""),
			[]try{scenario("TestHostsOfAPairChange")}},
		{"formed-on-a-busy-instance", "R16", "A new pair has an epoch of its own.",
			one(formFile, "q.require(!s.Report.OtherRight,", "q.require(true,"),
			[]try{scenario("TestMutantsOfForming")}},
		{"formed-without-a-file", "R16", "Both hosts are reporting, so the pair can start.",
			one(formFile,
				"q.require(s.Report.FileKnown,", "q.require(true,"),
			[]try{scenario("TestForming")}},
		{"removed-without-acknowledgment", "R16", "The operator wants the pair removed; the host will find out later.",
			one(procedureFile, "case late && r.Procedure.HostOff == r.Primary:", "case late:"),
			[]try{scenario("TestMutantsOfOrders")}},
		{"unmanaged-while-leased", "R16", "The pair is being removed, so its database needs no more management.",
			[]edit{
				{operateFile, `	case s.wantHeld(now):
`, `	case s.order == OrderUnmanage:
		return OpLetGo
	case s.wantHeld(now):
`},
			},
			[]try{scenario("TestHostsOfAPairChange")}},
		{"removed-host-not-fenced", "R16", "A database that is no longer managed should be left as it is.",
			one(holdFile,
				"copying := s.engine.Running && s.engine.Role == RoleMirror; s.File.Epoch > 0",
				"copying := true; s.File.Epoch > 0"),
			[]try{scenario("TestMutantsOfForgetting")}},
	}
}
