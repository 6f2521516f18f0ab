package main

// restoreMutants returns bugs in a witness that was restored from a backup (R15).
func restoreMutants() []mutant {
	return []mutant{
		{"restored-decides-immediately", "R15", "The backup names the current primary.",
			oneEdit(applyFile, `	if r.Stage == StageReady {
		r.Stage = StageRestored
	}
`, ""),
			[]command{scenario("TestRestoredWitness")}},
		{"restored-does-not-wait", "R15", "Both agents have reported, so nothing else can arrive.",
			oneEdit(formFile,
				"q.require(waited >= longest,", "q.require(waited >= 0,"),
			[]command{scenario("TestRestoredWitness")}},
		{"restored-without-a-file", "R15", "The host that responds is the only one running.",
			oneEdit(formFile,
				"q.require(s.Heard && s.Report.FileKnown || waived,",
				"q.require(s.Heard && s.Report.FileKnown || w.lastKnown(r, r.PeerOf(m.Host)).Heard || waived,"),
			[]command{scenario("TestRestoredWitness")}},
		{"adopted-in-the-same-epoch", "R15", "The primary and its epoch are unchanged.",
			oneEdit(formFile,
				"a := Adopt{Epoch: epoch + gap + 1,",
				"a := Adopt{Epoch: max(epoch+gap, r.Epoch+1),"),
			[]command{sim()}},
		{"adopted-as-leased", "R15", "The pair was leased at the time of the backup, so it still is.",
			oneEdit(applyFile,
				"r.Stage, r.Epoch, r.Right, r.Procedure = StageReady, b.Epoch, RightSole, nil",
				"r.Stage, r.Epoch, r.Procedure = StageReady, b.Epoch, nil"),
			[]command{scenario("TestRestoredWitness")}},
		{"generation-not-raised", "R15", "Revisions can continue from the backup's last one.",
			oneEdit(applyFile, `	r.Revision = NewRevision(b.Generation)
`, ""),
			[]command{scenario("TestRestoredWitness")}},
		{"agent-ahead-ignored", "R15", "The record is authoritative, whatever an agent has stored.",
			oneEdit(stepFile,
				"if s.Report.Epoch > r.Epoch || s.Report.Revision > r.Revision {",
				"if s.Report.Epoch > r.Epoch+1<<40 {"),
			[]command{scenario("TestRestoredWitness")}},
		{"replaced-mirror-not-awaited", "R25", "Without replicas, the backup names every host that can be the primary.",
			oneEdit(formFile,
				"ok := fresh && (primary.Serving && !primary.Override || primary.HearsPartner) || waived", "ok := true"),
			[]command{scenario("TestRestoredBeforeReplacement")}},
		{"superseded-break-glass-adopted", "R15 R18", "A break glass that the record lacks is the latest event.",
			oneEdit("witnessd/pair/override.go", "max(newestFile(w).Epoch, w.unlistedEpoch) > best.Epoch {", "false {"),
			[]command{scenario("TestRestoredBeforeBreakGlass")}},
		{"break-glass-beats-stuck-primary", "R18", "A primary that completes no commit has nothing to lose.",
			oneEdit("witnessd/pair/override.go", "&& rep.Sole &&", "&& false &&"),
			[]command{scenario("TestOldBreakGlassAndStuckPrimary")}},
		{"break-glass-proves-no-takeover", "R18 R25", "A primary that accepts writes was not replaced.",
			oneEdit(formFile, "primary.Serving && !primary.Override", "primary.Serving"),
			[]command{scenario("TestRestoredBeforeReplacementAndBreakGlass")}},
		{"arriving-host-not-awaited", "R15 R27", "A waived host that has shown no data has none.",
			oneEdit(formFile, "now < w.arrivalDue(&r, m.Host)", "false"),
			[]command{scenario("TestWaivedHostArrivesLate")}},
		{"waived-copy-not-marked", "R27", "A host without an epoch file cannot have been the last primary.",
			oneEdit("witnessd/pair/mark.go", ".Merge(w.markUnknownBranch(r, b))", ""),
			[]command{scenario("TestRevertedPrimary")}},
		{"no-epoch-gap-for-waived-host", "R15", "An operator declared the host lost, so it will not return.",
			oneEdit(formFile, `			gap = waivedEpochGap
`, ""),
			[]command{scenario("TestRestoredWitness")}},
	}
}
