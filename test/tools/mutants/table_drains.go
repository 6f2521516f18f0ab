package main

const safetyFile = "witnessd/campaign/safety.go"

// drainMutants returns bugs in a drain's safety check. They ignore that a primary may need its mirror's leases
// (R1).
func drainMutants() []mutant {
	return []mutant{
		{"drain-checks-only-primaries", "R1", "No primary is left on the host, so no pair needs it.",
			oneEdit(safetyFile, "if prediction.Fate != pair.FateServes {", "if lost.Hosts[r.Primary] {"),
			[]command{random("TestSafeDrains")}},
		{"drain-treats-unknown-as-safe", "R1", "A drain is safe unless a pair is predicted to stay down.",
			oneEdit(safetyFile, "if prediction.Fate != pair.FateServes {", "if prediction.Fate == pair.FateDown {"),
			[]command{random("TestSafeDrains")}},
		{"drain-trusts-an-earlier-report", "R1", "The primary reported just before the drain, so it is still running.",
			oneEdit(safetyFile, "age > s.Now.Sub(since) {", "age > r.Policy.Lease {"),
			[]command{scenario("TestDrainReleasesCommits")}},
		{"every-drain-releases-commits", "R8", "A drained host may be switched off, so its pairs never arm.",
			oneEdit("witnessd/campaign/commits.go", "c.Kind == Drain && !c.KeepSynchronous", "c.Kind == Drain"),
			[]command{whole("TestDrainedPairArmsAgain")}},
	}
}
