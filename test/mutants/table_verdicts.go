package main

const safetyFile = "witnessd/campaign/safety.go"

// verdicts are mistakes in what a drain calls safe. They forget that a primary may depend on its mirror's leases (R1).
func verdicts() []mutant {
	return []mutant{
		{"drain-looks-only-for-primaries", "R1", "No primary is left on the host, so nobody needs it.",
			one(safetyFile, "if prediction.Fate != pair.FateServes {", "if lost.Hosts[r.Primary] {"),
			[]try{scenario("TestSafeDrains")}},
		{"drain-takes-unknown-for-safe", "R1", "No pair is predicted to stay down.",
			one(safetyFile, "if prediction.Fate != pair.FateServes {", "if prediction.Fate == pair.FateDown {"),
			[]try{scenario("TestSafeDrains")}},
		{"drain-trusts-an-earlier-report", "R1", "The primary was heard a moment before the drain.",
			one(safetyFile, "age > s.Now.Sub(since) {", "age > r.Policy.Lease {"),
			[]try{scenario("TestDrainReleasesCommits")}},
	}
}
