package main

// releaseMutants returns bugs in how a primary steps down and releases its epoch (R9).
func releaseMutants() []mutant {
	return []mutant{
		{"release-not-final", "R9", "A database that is running again may keep using its lease.",
			oneEdit(leaseFile, "s.File.Primary == s.Self && s.File.Released < s.File.Epoch", "s.File.Primary == s.Self"),
			[]command{scenario("TestTextScenarios")}},
		{"release-not-saved", "R9 R7", "The witness is notified of the release and will remember it.",
			oneEdit(releaseFile, `	s.saveFile(o)
	o.note(true, "epoch %d released", s.File.Epoch)
`,
				`	o.note(true, "epoch %d released", s.File.Epoch)
`),
			[]command{whole("TestReleasedStaysReleased")}},
		{"released-before-stop", "R9", "The database is shutting down, so the mirror can take over.",
			oneEdit(releaseFile, `	if !s.epoch.release.stopped {
		return
	}
`, ""),
			[]command{scenario("TestMutantsOfOrders")}},
		{"stop-implies-replicated", "R9", "A database that shut down cleanly has sent every commit.",
			oneEdit(operateFile, "s.epoch.release.everything = e.Everything", "s.epoch.release.everything = true"),
			[]command{scenario("TestForcedFailover")}},
		{"handover-skipped-unarmed", "R33", "The mirror is replicating, so it has every commit.",
			oneEdit(sickDiskFile, "armed := s.epoch.right == RightLeased && ", "armed := "),
			[]command{scenario("TestSickDisk")}},
		{"hung-disk-left-for-a-sick-one", "R33", "Any mirror is better than a hung disk.",
			oneEdit(sickDiskFile, "mirrorIsWell := s.peer.health.Disk < hosthealth.DiskSuspect", "mirrorIsWell := true"),
			[]command{scenario("TestSickDisk")}},
		{"release-of-other-epoch-accepted", "R9", "A reported release can only refer to the current epoch.",
			oneEdit(stepFile, `	if epoch != r.Epoch || epoch == 0 {
`, `	if epoch == 0 {
		return w, nil
	}
	if epoch = r.Epoch; epoch == 0 {
`),
			[]command{scenario("TestRelease")}},
		{"reinstated-in-the-same-epoch", "R9", "The primary is unchanged, so the epoch can stay.",
			oneEdit(applyFile, `	r.Epoch++
	return r.newFact(FactReinstated`, "\treturn r.newFact(FactReinstated"),
			[]command{scenario("TestRelease")}},
		{"promise-outlives-release", "R9", "A promise must always run its full length.",
			oneEdit(recordFile, `	if now < s.promise {
		s.promise = max(now, s.formerPromise)
	}
`, ""),
			[]command{scenario("TestWhatHappensWhen")}},
		{"release-ends-later-promise", "R9 R7", "A host that has released its epoch asks for no more leases.",
			oneEdit(recordFile, "s.notePartnerRelease(e.Released, false)",
				"s.notePartnerRelease(e.Released, false)\n\t\ts.endPromise(now)"),
			[]command{scenario("TestRevertedPrimary")}},
		{"relayed-release-ends-lease", "R9 R5", "It does not matter which host reports a release.",
			oneEdit("witnessd/pair/watch.go", " && !w.releaseRelayed", ""),
			[]command{scenario("TestRevertedPrimary")}},
		{"replicated-flag-overwritten", "R9 R5", "Each report of a release carries the flag.",
			oneEdit(stepFile,
				"w.ReleasedEverything = w.ReleasedEverything || everything",
				"w.ReleasedEverything = everything"),
			[]command{scenario("TestMutantsOfOrders")}},
	}
}
