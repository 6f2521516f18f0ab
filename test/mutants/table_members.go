package main

// members are mistakes about which hosts are of a pair (R16).
func members() []mutant {
	return []mutant{
		{"mirror-replaced-in-the-same-epoch", "R16", "The primary stays, so its epoch does.",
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
		{"primary-knows-its-mirror", "R16", "The primary hears of its new mirror with its next heartbeat.",
			one(applyFile, `	r.Members[r.memberIndex(r.Primary)].LinkAddress = ""
`, ""),
			[]try{scenario("TestHostsOfAPairChange")}},
		{"formed-on-a-busy-instance", "R16", "A new pair has an epoch of its own.",
			one(formFile, "q.require(!s.Report.OtherRight,", "q.require(true,"),
			[]try{scenario("TestMutantsOfForming")}},
		{"formed-without-a-file", "R16", "Both hosts are heard, so the pair can begin.",
			one(formFile,
				"q.require(s.Report.FileKnown,", "q.require(true,"),
			[]try{scenario("TestForming")}},
		{"removed-without-a-word", "R16", "The operator wants the pair gone; the host will hear of it.",
			one(procedureFile, "case late && r.Procedure.HostOff == r.Primary:", "case late:"),
			[]try{scenario("TestMutantsOfOrders")}},
		{"let-go-while-leased", "R16", "The pair is being removed; its database is nobody's business any more.",
			[]edit{
				{operateFile, `	case s.wantHeld(now):
`, `	case s.order == OrderUnmanage:
		return OpLetGo
	case s.wantHeld(now):
`},
			},
			[]try{scenario("TestHostsOfAPairChange")}},
		{"forgotten-and-open", "R16", "What is not managed any more is left as it is.",
			one(holdFile,
				"copying := s.engine.Running && s.engine.Role == RoleMirror; s.File.Epoch > 0",
				"copying := true; s.File.Epoch > 0"),
			[]try{scenario("TestMutantsOfForgetting")}},
	}
}
