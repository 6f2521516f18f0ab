package main

// intervalMutants returns bugs that appear only when the report interval is longer than a lease.
func intervalMutants() []mutant {
	const freshnessFile = "witnessd/pair/freshness.go"
	long, timed := []command{scenario("TestLongInterval")}, []command{scenario("TestLongIntervalCostsNoTime")}
	return []mutant{
		{"crash-release-needs-current-lease", "R9", "A primary without a witness lease cannot reach the witness.",
			oneEdit("agent/lease/operate.go", "replaceable && s.witnessExpected(now)", "replaceable && s.hasWitnessLease(now)"), timed},
		{"crash-release-without-response", "R9", "The witness answered the last report, so it is still reachable.",
			oneEdit("agent/lease/release.go", "case s.hasWitnessLease(now):", "case s.witnessExpected(now):"), long},
		{"operation-uses-old-reports", "R13", "Any unexpired report is recent enough for a switchover.",
			oneEdit(freshnessFile, "return s.due == 0 || now.Sub(s.At)", "return true || now.Sub(s.At)"), long},
		{"poll-not-repeated", "R13", "The change already prompted both hosts to report.",
			oneEdit(freshnessFile, " || s.Report.Revision < r.Revision {", " {"), long},
	}
}
