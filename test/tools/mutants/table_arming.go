package main

// armingMutants returns bugs in exposing and arming a pair (R8).
func armingMutants() []mutant {
	return []mutant{
		{"arm-request-not-tracked", "R8", "The primary needs a lease only after the witness confirms the arming.",
			oneEdit(commitsFile, `	s.armSent = s.File.Revision
`, ""),
			[]command{scenario("TestMutantsOfGuards")}},
		{"engine-exposure-reported-late", "R8", "A brief absence of the mirror need not be recorded.",
			oneEdit(commitsFile, "s.engine.LossBound > 0 && s.epoch.proof.run == s.engine.Run &&",
				"s.engine.LossBound > 0 && s.epoch.proof.run == s.engine.Run && s.mirrorLost() &&"),
			[]command{scenario("TestTextScenarios")}},
		{"stale-sole-trusted", "R8", "A response from the witness is always current.",
			oneEdit(leaseFile,
				"return (s.haveRecord && s.epoch.right == RightSole && s.File.Revision > s.armSent) || s.isOverridden()",
				"return (s.haveRecord && s.epoch.right == RightSole) || s.isOverridden()"),
			[]command{scenario("TestMutantsOfRights")}},
		{"older-response-applied", "R8",
			"The last response to arrive is the newest, and the file keeps the highest revision.",
			[]edit{
				{recordFile, `	if e.Revision >= s.File.Revision {
		s.applyRecord(e, now, o)
	}
`, `	s.applyRecord(e, now, o)
`},
				{recordFile,
					"f.Revision = e.Revision",
					"f.Revision = max(e.Revision, f.Revision)"},
			},
			[]command{scenario("TestMutantsOfRights")}},
		{"restart-trusts-sole", "R8", "A restarted agent has no request in flight.",
			oneEdit(recordFile, `		s.armSent = max(s.armSent, e.Revision, s.File.Revision)
`, ""),
			[]command{singleTest(leaseSuite, "TestNewStartDoesNotBelieveSole")}},
		{"exposed-before-it-is-recorded", "R8", "The witness will agree; clients should not wait for it.",
			oneEdit(commitsFile, `	if !s.trustedSole() {
		return true
	}
`, `	if !s.trustedSole() {
		return s.epoch.request != protocol.RequestExpose
	}
`),
			[]command{sim()}},
		{"armed-before-mirror-synced", "R8", "An attached mirror has every commit.",
			oneEdit(commitsFile,
				"s.epoch.proof.synced && !s.mirrorLost()",
				"s.engine.MirrorAttached && !s.mirrorLost()"),
			[]command{scenario("TestMutantsOfRights")}},
		{"sync-proof-survives-restart", "R8",
			"Commits were synchronous before, and a restart does not change the configuration.",
			oneEdit(commitsFile,
				"e.Commits != CommitsHeld || e.Run != h.run || !e.MirrorAttached:",
				"e.Commits != CommitsHeld || !e.MirrorAttached:"),
			[]command{scenario("TestEngineTrouble")}},
		{"baseline-read-too-early", "R8", "It does not matter when the WAL position is read.",
			[]edit{
				{operateFile, `		p.since = e.Engine.Began
		p.based = false
		p.synced = false
`,
					`		p.since = 0
		p.based = true
		p.baseline = s.engine.MirrorFlushed
`},
			},
			[]command{scenario("TestTextScenarios")}},
		{"new-primary-commits-alone", "R8", "The old primary is gone, so there is no mirror to wait for.",
			oneEdit(commitsFile, `	if !s.trustedSole() {
		return true
	}
`, `	if !s.trustedSole() {
		return !s.epoch.exposeNow
	}
`),
			[]command{scenario("TestMutantsOfRights")}},
		{"right-survives-the-epoch", "R8 R7",
			"The message does not mention whether a lease is needed, so that is unchanged.",
			oneEdit(recordFile, "s.epoch = epochState{}", "s.epoch = epochState{right: s.epoch.right}"),
			[]command{scenario("TestMutantsOfRights")}},
		{"stale-arm-request-accepted", "R8", "A request to arm is valid for any revision of the record.",
			oneEdit(stepFile,
				"rep.Epoch != r.Epoch || rep.RequestRevision != r.Revision || w.epochEnding(r)",
				"rep.Epoch != r.Epoch || w.epochEnding(r)"),
			[]command{scenario("TestMutantsOfRights")}},
		{"resume-arms", "R8", "A pair that is resumed was armed before it was paused.",
			oneEdit(applyFile, `	if b.Mode != ModeAutomatic {
		r.Right = RightSole
	}
`, `	r.Right = RightLeased
	if b.Mode != ModeAutomatic {
		r.Right = RightSole
	}
`),
			[]command{scenario("TestMutantsOfRights")}},
		{"release-for-leaving-mirror", "R8", "A mirror that announces its shutdown need not be waited for.",
			oneEdit(commitsFile, "	if !s.trustedSole() {\n		return true", `	if !s.trustedSole() && s.mirrorLeaves(now) == "" {
		return true`),
			[]command{scenario("TestShutdownOfMirror")}},
	}
}
