package main

const (
	rollCallFile = "witnessd/pair/rollcall.go"
	recoveryFile = "witnessd/pair/recovery.go"
	unlistedFile = "witnessd/pair/unlisted.go"
)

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
			oneEdit(rollCallFile, "wait := max(longest, w.InitialInterval)", "wait := w.InitialInterval"),
			[]command{scenario("TestRestoredWitness")}},
		{"restored-without-a-file", "R15", "The host that responds is the only one running.",
			oneEdit(recoveryFile,
				"ok := e.report.FileKnown ||", "ok := e.report.FileKnown || roll.find(r.PeerOf(e.host)).standing == heard ||"),
			[]command{scenario("TestRestoredWitness")}},
		{"adopted-in-the-same-epoch", "R15", "The primary and its epoch are unchanged.",
			oneEdit(recoveryFile, "a := Adopt{Epoch: epoch + 1,", "a := Adopt{Epoch: max(epoch, r.Epoch+1),"),
			[]command{sim()}},
		{"adopted-as-leased", "R15", "The pair was leased at the time of the backup, so it still is.",
			oneEdit(applyFile,
				`	r.Right = RightSole
	r.Procedure = nil
`,
				`	r.Procedure = nil
`),
			[]command{scenario("TestRestoredWitness")}},
		{"generation-not-raised", "R15", "Revisions can continue from the backup's last one.",
			oneEdit(applyFile, `	r.Revision = protocol.NewRevision(b.Generation)
`, ""),
			[]command{scenario("TestRestoredWitness")}},
		{"agent-ahead-ignored", "R15", "The record is authoritative, whatever an agent has stored.",
			oneEdit(stepFile,
				"if s.Report.Epoch > r.Epoch || s.Report.Revision > r.Revision {",
				"if s.Report.Epoch > r.Epoch+1<<40 {"),
			[]command{scenario("TestRestoredWitness")}},
		{"replaced-mirror-not-awaited", "R25", "Without replicas, the backup names every host that can be the primary.",
			oneEdit(unlistedFile, "ok := (roll.find(primary.Host).current && notReplaced) || mirror.standing == waived",
				"ok := (roll.find(primary.Host).current && notReplaced) || true"),
			[]command{scenario("TestRestoredBeforeReplacement")}},
		{"later-unlisted-epoch-ignored", "R25", "The hosts in the backup know of every later epoch.",
			oneEdit(unlistedFile, "e.file.epoch <= known", "true"),
			[]command{scenario("TestOnlyUnlistedHostKnows")}},
		{"superseded-break-glass-adopted", "R15 R18", "A break glass that the record lacks is the latest event.",
			oneEdit("witnessd/pair/override.go", "max(newestFile(w).Epoch, w.unlisted.latestEpoch()) > best.Epoch {", "false {"),
			[]command{scenario("TestRestoredBeforeBreakGlass")}},
		{"break-glass-beats-stuck-primary", "R18", "A primary that completes no commit has nothing to lose.",
			oneEdit("witnessd/pair/override.go", "&& alone &&", "&& alone && false &&"),
			[]command{scenario("TestOldBreakGlassAndStuckPrimary")}},
		{"starting-primary-beats-break-glass", "R18", "A server that runs is in use.",
			oneEdit("witnessd/pair/override.go", "&& rep.Engine.Primary", "&& !rep.Engine.Stopped"),
			[]command{scenario("TestBreakGlassAndStartingPrimary")}},
		{"break-glass-proves-no-takeover", "R18 R25", "A primary that accepts writes was not replaced.",
			oneEdit(unlistedFile, "notReplaced := (primary.Serving && !primary.Override) || primary.HearsPartner",
				"notReplaced := primary.Serving || primary.HearsPartner"),
			[]command{scenario("TestRestoredBeforeReplacementAndBreakGlass")}},
		{"arriving-host-not-awaited", "R15 R27", "A waived host that has shown no data has none.",
			oneEdit(rollCallFile, "*h.waived || c.breakGlass != nil", "c.breakGlass != nil"),
			[]command{scenario("TestWaivedHostArrivesLate")}},
		{"waived-copy-not-marked", "R27", "A host without an epoch file cannot have been the last primary.",
			oneEdit("witnessd/pair/mark.go", ".Merge(w.markUnknownBranch(r, b))", ""),
			[]command{scenario("TestRevertedPrimary")}},
		{"no-epoch-gap-for-waived-host", "R15", "An operator declared the host lost, so it will not return.",
			oneEdit(recoveryFile, "return (e.listed && !e.report.FileKnown) || e.file.epoch > epoch",
				"return e.file.epoch > epoch"),
			[]command{scenario("TestRestoredWitness")}},
	}
}
