package main

// markMutants returns bugs in how a pair remembers how far it got (R27), and in what a standby may give up (R28).
func markMutants() []mutant {
	const dataFile, markFile = "agent/lease/data.go", "witnessd/pair/mark.go"
	primary, mirror := []command{scenario("TestRevertedPrimary")}, []command{scenario("TestRevertedMirror")}
	restarted := []command{scenario("TestRestartDuringPromotion")}
	timelines := []command{scenario("TestTimelinesAreUnique")}
	return []mutant{
		{"promoted-without-mark", "R27", "The witness has chosen this host, so its data is the right one.",
			oneEdit(dataFile, "d.attempted = d.marks.Acknowledged", "d.attempted = lineage.Mark{}"), mirror},
		{"promotion-mark-not-saved", "R27", "The witness repeats the mark after a reboot.",
			oneEdit(dataFile, "s.File.Data.Former = s.data.marks.Merge(m).Acknowledged", ""), primary},
		{"mark-saved-after-epoch", "R7 R28", "Both saves belong to one step, so both reach the disk.",
			oneEdit(leaseFile, "s.addDataToEarlierSaves(o)", ""),
			[]command{singleTest(leaseSuite, "TestEpochIsSavedWithItsMark")}},
		{"unconfirmed-commits-marked", "R27", "The primary's own end is the best mark.",
			oneEdit(dataFile, "if s.trustedSole() && e.Commits == CommitsAlone {", "if true {"), []command{sim()}},
		{"mirror-end-is-no-mark", "R27", "The primary's marks are enough.",
			oneEdit(dataFile, "end.SameBranch(received.Point) && !s.IsReplica()", "false"), primary},
		{"suspected-clone-saves-no-mark", "R28", "A host that may be a clone has no use for marks.",
			oneEdit(dataFile, "case s.data.marks.Since == 0:", "case s.data.marks.Since == 0 || s.mayBeCopy():"), primary},
		{"mark-not-logged-on-silence", "R27", "The next batch will log it.",
			oneEdit(markFile, "!w.Fresh(*r, r.Primary, now) && !relayed", "false && !relayed"), primary},
		{"older-primary-reinstated", "R27", "A primary that has stepped down in a paused pair gets a new epoch.",
			oneEdit(procedureFile, " || p.LacksMark {", " {"), primary},
		{"mark-forgotten-before-rejoin", "R28", "A mark matters only to a copy that has its branch.",
			oneEdit(dataFile, "(first || newBranch)", "(false && first || newBranch)"), primary},
		{"unmarked-commits-discarded", "R28", "A standby receives nothing before its agent has seen a mark.",
			oneEdit(dataFile, "f.Joined = f.Joined || (current && f.Since > 0)",
				"f.Joined = f.Joined || false"), primary},
		{"marks-outlive-accepted-loss", "R27", "A mark holds forever.",
			oneEdit(markFile, "if b.Forced || w.lastKnown", "if w.lastKnown"), mirror},
		{"rebooted-mirror-lost-nothing", "R27", "The mirror has the mark, so it has everything.",
			oneEdit(lossFile, "restarted := m.OnlyMarksChecked ||", "restarted := false &&"), mirror},
		{"crashed-mirror-lost-nothing", "R27", "A server recovers everything that it has confirmed.",
			oneEdit("agent/lease/continuity.go", "*c = continuityUnknown", ""), restarted},
		{"loss-final-at-decision", "R27", "The mirror had everything when the witness promoted it.",
			oneEdit("witnessd/pair/cost.go", "if lossUnknown {", "if false {"), restarted},
		{"resumed-primary-ignores-mark", "R27", "A primary has everything of its own branch.",
			oneEdit(dataFile, "if d.missing && staysSynchronous &&", "if false && staysSynchronous &&"),
			[]command{singleTest(leaseSuite, "TestMarkBeyondOpenPrimary")}},
		{"timeline-not-announced", "R27", "The other hosts will see the timeline when they replicate.",
			oneEdit(dataFile, "case used.Number == 0 || !s.engineObserved", "case true || !s.engineObserved"), timelines},
		{"announcement-taken-for-echo", "R27", "The witness repeats the ID that this host has just announced.",
			oneEdit(dataFile, " || used.Claim == 0", ""), timelines},
		{"silent-target-used-no-timeline", "R27", "A host that never reported its epoch was never promoted.",
			oneEdit(markFile, "		m.Timeline.Number++\n", ""), timelines},
		{"standby-gives-up-received-commits", "R28", "The primary is always right.",
			oneEdit(dataFile, "received.WholeBranch()", "lineage.Point{}"),
			[]command{singleTest(leaseSuite, "TestMarkOfRestoredWitness")}},
		{"stopped-primary-converted", "R27", "The promotion after an upgrade checks the marks.",
			oneEdit(operateFile, "s.failUncheckedConversion()", ""), []command{scenario("TestRevertedUpgrade")}},
		{"old-version-opens", "R27", "A mark of another version proves nothing.",
			oneEdit(operateFile, "s.checkSeries()", ""), []command{singleTest(leaseSuite, "TestMarkOfLaterVersion")}},
	}
}
