package main

const withleaseFile = "agent/lease/withhold.go"

// withholdingMutants returns bugs in when a cut-off primary answers its clients (R30).
func withholdingMutants() []mutant {
	return []mutant{
		{"withholds-after-a-missed-heartbeat", "R30", "The profile's heartbeats notice a partition soon enough.",
			oneEdit(withleaseFile, "last.Partner.Add(contactInterval)", "last.Partner.Add(s.File.Timing.Heartbeat)"),
			[]command{singleTest(agentSuite, "TestWithholdsWhenIsolated")}},
		{"contact-delivers-withheld-answers", "R30", "The link is back, so no failover will lose the commits.",
			oneEdit(withleaseFile, "w.confirmedAt >= w.contactFrom", "true"),
			[]command{singleTest(agentSuite, "TestWithholdsUntilSafe")}},
	}
}
