package main

// epochFileMutants returns bugs in the mirror's promise and in the state that an agent must persist (R7).
func epochFileMutants() []mutant {
	return []mutant{
		{"promise-not-kept", "R7", "The witness already waited for the promise to expire before it promoted.",
			oneEdit(leaseFile, "if now < s.promise || !s.restartGateOpen(now) {", "if !s.restartGateOpen(now) {"),
			[]command{scenario("TestMutantsOfPromises")}},
		{"promise-lost-on-restart", "R7", "A restarted agent has no outstanding promise.",
			oneEdit(leaseFile, "s.assumePromise(file.Longest)", ""),
			[]command{whole("TestPromiseOutlivesTheAgent")}},
		{"promise-too-short-after-restart", "R7 R12", "A promise lasts as long as the current policy's lease.",
			oneEdit(leaseFile, "s.assumePromise(file.Longest)", "s.assumePromise(file.Timing.Lease)"),
			[]command{scenario("TestMutantsOfPromises")}},
		{"primary-promises-nothing", "R7", "A host that the epoch file names as primary has no outstanding promise.",
			oneEdit(leaseFile, "!(file.Primary == self && (mark.Epoch == file.Epoch || file.Epoch == 0))",
				"file.Primary != self"),
			[]command{scenario("TestMutantsOfPromises")}},
		{"no-file-no-promise", "R7", "A host without an epoch file was never a mirror.",
			oneEdit(recordFile, "s.assumePromise(e.Longest)", ""),
			[]command{scenario("TestMutantsOfPromises")}},
		{"save-after-acting", "R7", "Disks are slow, so urgent actions should run before the save.",
			oneEdit(leaseFile, `	return s, o.actions
`, `	var urgent, files []Action
	for _, a := range o.actions {
		if _, save := a.(Save); save {
			files = append(files, a)
		} else {
			urgent = append(urgent, a)
		}
	}
	return s, append(urgent, files...)
`),
			[]command{scenario("TestMutantsOfOrder")}},
		{"save-in-background", "R7", "The loop must not block on the disk; the file will be written soon enough.",
			oneEdit("agent/step.go", `		if err := i.writer.save(act.File); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
`,
				`		go func() {
			if err := i.file.Save(act.File); err != nil {
				i.log.ErrorContext(ctx, "save", "error", err)
			}
		}()
`),
			[]command{whole("TestEpochIsOnDiskFirst")}},
		{"save-error-ignored", "R7", "A full disk is fixed eventually, and the next change saves the file again.",
			oneEdit("agent/step.go", `		if err := i.writer.save(act.File); err != nil {
			return fmt.Errorf("%w: %w", ErrUnsafe, err)
		}
`,
				`		if err := i.writer.save(act.File); err != nil {
			i.log.ErrorContext(ctx, "save", "error", err)
		}
`),
			[]command{whole("TestEpochIsOnDiskFirst")}},
		{"lease-from-non-partner", "R7 R16", "Any host that responds on the link is the partner.",
			[]edit{
				{partnerFile, " || e.Host != s.File.Mirror {", " {"},
				{partnerFile, " || e.Host != s.File.Peer.Host {\n		s.handleSiteLease(e)", " {\n		s.handleSiteLease(e)"},
				{partnerFile, "if e.Host != s.File.Peer.Host {",
					"if false {"},
			},
			[]command{scenario("TestMutantsOfPromises")}},
		{"lower-epoch-accepted", "R7 R11 R15", "The witness is more reliable than the epoch file.",
			[]edit{
				{recordFile, "if s.Known && e.Epoch < s.File.Epoch {", "if false {"},
				{recordFile, `	if e.Epoch > s.File.Epoch || !s.Known {
`, `	if e.Epoch != s.File.Epoch || !s.Known {
`},
			},
			[]command{sim()}},
		{"partner-lease-needs-witness", "R11 R7", "A partner lease is not enough without a witness lease.",
			oneEdit(partnerFile, "|| e.Host != s.File.Mirror {", "|| e.Host != s.File.Mirror || !s.hasWitnessLease(now) {"),
			[]command{scenario("TestWhatHappensWhen")}},
	}
}
