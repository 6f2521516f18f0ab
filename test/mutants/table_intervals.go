package main

// intervals are mistakes that show only when hosts report less often than once in a lease.
func intervals() []mutant {
	const freshnessFile = "witnessd/pair/freshness.go"
	long, timed := []try{scenario("TestLongInterval")}, []try{scenario("TestLongIntervalCostsNoTime")}
	return []mutant{
		{"crash-needs-a-lease-in-hand", "R9", "A primary without a witness lease has no witness.",
			one("agent/hold/operate.go", "replaceable && s.witnessExpected(now)", "replaceable && s.hasWitnessLease(now)"), timed},
		{"crash-releases-without-an-answer", "R9", "The witness answered the last report, so it is there.",
			one("agent/hold/release.go", "case s.hasWitnessLease(now):", "case s.witnessExpected(now):"), long},
		{"operator-decides-on-old-reports", "R13", "A report that still holds is good enough for a switchover.",
			one(freshnessFile, "case s.due != 0 && now.Sub(s.At)", "case false && now.Sub(s.At)"), long},
		{"nudge-is-not-repeated", "R13", "The change has nudged both hosts.",
			one(freshnessFile, " || s.Report.Revision < r.Revision {", " {"), long},
		{"old-report-overrules-break-glass", "R18", "The primary's report still holds, so it serves.",
			one("witnessd/pair/override.go", "if !w.ReportsCurrent(r, now) || ", "if "), long},
	}
}
