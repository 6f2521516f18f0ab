package main

// releaseMutants returns bugs in how a primary steps down and releases its epoch (R9).
func releases() []mutant {
	return []mutant{
		{"release-not-final", "R9", "A database that is running again may keep using its lease.",
			one(holdFile, "s.File.Primary == s.Self && s.File.Released < s.File.Epoch", "s.File.Primary == s.Self"),
			[]try{scenario("TestTextScenarios")}},
		{"release-not-saved", "R9 R7", "The witness is notified of the release and will remember it.",
			one(releaseFile, "s.release.everything\n\ts.release = release{}\n\ts.witnessLease, s.partnerLease = 0, 0\n\ts.saveFile(o)\n",
				"s.release.everything\n\ts.release = release{}\n\ts.witnessLease, s.partnerLease = 0, 0\n"),
			[]try{whole("TestReleasedStaysReleased")}},
		{"released-before-stop", "R9", "The database is shutting down, so the mirror can take over.",
			one(releaseFile, `	if !s.release.stopped {
		return
	}
`, ""),
			[]try{scenario("TestMutantsOfOrders")}},
		{"stop-implies-replicated", "R9", "A database that shut down cleanly has sent every commit.",
			one(operateFile, "s.release.everything = e.Everything", "s.release.everything = true"),
			[]try{sim()}},
		{"release-of-other-epoch-accepted", "R9", "A reported release can only refer to the current epoch.",
			one(stepFile, `	if epoch != r.Epoch || epoch == 0 {
`, `	if epoch == 0 {
		return w, nil
	}
	if epoch = r.Epoch; epoch == 0 {
`),
			[]try{scenario("TestRelease")}},
		{"reinstated-in-the-same-epoch", "R9", "The primary is unchanged, so the epoch can stay.",
			one(applyFile, `	r.Epoch++
	return r.newFact(FactReinstated`, "\treturn r.newFact(FactReinstated"),
			[]try{scenario("TestRelease")}},
		{"promise-outlives-release", "R9", "A promise must always run its full length.",
			one(recordFile, `	if s.promiseOf <= epoch && now < s.promise {
		s.promise = now
	}
`, ""),
			[]try{scenario("TestWhatHappensWhen")}},
		{"replicated-flag-overwritten", "R9 R5", "The mirror always relays its partner's latest state.",
			one(stepFile,
				"w.ReleasedEverything = w.ReleasedEverything || everything",
				"w.ReleasedEverything = everything"),
			[]try{scenario("TestMutantsOfOrders")}},
	}
}
