package main

// revertMutants returns bugs in a machine that wakes up from a pause or a snapshot (R31).
func revertMutants() []mutant {
	return []mutant{
		{"witness-sequence-ignored", "R31", "A heartbeat with a low sequence was only delayed.",
			oneEdit("agent/answers.go", "answer.HighestSequence, b.sequence)", "answer.Sequence, b.sequence)"),
			[]command{whole("TestWitnessRevealsRevert")}},
		{"partner-sequence-ignored", "R31", "The witness will notice a revert.",
			oneEdit("agent/link/partner/server.go", "	p.received[m.GetHost()] = received\n", ""),
			[]command{whole("TestPartnerRevealsRevert")}},
		{"revert-keeps-incarnation", "R31", "The machine has not booted, so it is still the incumbent.",
			oneEdit("agent/revert.go", "err := a.store.RenewIncarnation()", "var err error"),
			[]command{whole("TestWitnessRevealsRevert")}},
	}
}
