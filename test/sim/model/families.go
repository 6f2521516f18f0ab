package main

import "slices"

// quickSubset returns what `make test` explores: every single fault, from the most common states.
// It has only a few of the searches that combine faults.
func quickSubset() map[string][]string {
	return map[string][]string{
		"all":       {"armed", "forming", "exposed", "promoted", "witness-cut", "shortened", "paused", "restored"},
		"leaders":   {"armed"},
		"databases": {"armed"},
		"spares":    {"spare"},
		"sites":     {"site-armed"},
		"reverts":   {"snapshot-armed"},
	}
}

// isLargeStart reports whether a fault or a long procedure is already under way in a start state, so that even a search
// of one fault must be narrow.
func isLargeStart(name string) bool {
	return slices.Contains([]string{"isolated", "mirror-cut", "released", "spare-due", "strict-due", "spare-restored",
		"site-arming", "site-cut", "site-stalled", "site-forced"}, name)
}

// allFamilies returns the sets of faults that are tried in combination. The family with all faults has a smaller
// budget than the specialized families.
func allFamilies() []*family {
	single := []uint8{aToWitness, bToWitness, witnessToA, witnessToB, aToB, bToA}
	whole := []uint8{
		aToWitness | witnessToA, bToWitness | witnessToB, aToB | bToA,
		aToWitness | witnessToA | aToB | bToA, bToWitness | witnessToB | aToB | bToA,
	}
	links := append(slices.Clone(whole), single...)
	withClones := []verb{cloned, cut, election, noQuorum, restart, reboot, freeze, crash, switchover}
	every := []string{"armed", "exposed", "forming", "isolated", "witness-cut", "mirror-cut", "witness-lost", "promoted",
		"released", "shortened", "paused", "restored"}
	return slices.Concat([]*family{
		{name: "all", about: "everything", budget: 1, cuts: links, starts: every,
			verbs: []verb{cut, delay, double, dieFirst, dieThen, failOp, election, outlived, noQuorum, stop, restart, forgets,
				crash, reboot, freeze, lag, osStart, switchover, force, forceLoss, forceOff, pause, resume, shorter, longer,
				restore}},
		{name: "messages", about: "late and duplicated messages, and leader changes", budget: 2, narrow: true, cuts: whole,
			starts: []string{"armed", "witness-cut", "mirror-cut", "isolated", "promoted", "released", "shortened"},
			verbs:  []verb{cut, delay, double, election, outlived, noQuorum}},
		{name: "leaders", about: "links cut in each direction, and leaders that change", budget: 2, narrow: true, cuts: links,
			starts: []string{"armed", "promoted", "witness-lost", "shortened"},
			verbs:  []verb{cut, election, outlived, noQuorum}},
		{name: "agents", about: "agents that crash, freeze or lose their epoch file", budget: 2, narrow: true, cuts: whole,
			starts: []string{"armed", "exposed", "promoted"},
			verbs:  []verb{cut, dieFirst, dieThen, stop, restart, forgets, freeze}},
		{name: "databases", about: "databases that die, fail, lag", budget: 2, narrow: true, cuts: whole,
			starts: []string{"armed", "exposed"},
			verbs:  []verb{cut, failOp, crash, reboot, lag, osStart}},
		{name: "operators", about: "operators' requests during failures", budget: 2, narrow: true, cuts: whole,
			starts: []string{"armed", "exposed", "paused"},
			verbs:  []verb{cut, freeze, election, switchover, force, forceLoss, forceOff, pause, resume}},
		{name: "policies", about: "leases whose length changes", budget: 2, narrow: true, cuts: whole,
			starts: []string{"shortened", "armed"},
			verbs:  []verb{cut, freeze, election, restart, shorter, longer}},
		{name: "restores", about: "a witness restored from a backup", budget: 2, narrow: true, cuts: whole,
			starts: []string{"restored", "armed"},
			verbs:  []verb{cut, delay, freeze, election, restart, forgets, crash, restore}},
		{name: "clones", about: "a copy of a host that boots beside it", budget: 2, narrow: true, cuts: whole,
			starts: []string{"armed", "exposed", "paused", "witness-cut", "witness-lost"}, verbs: withClones},
		{name: "cloned", about: "what happens after a copy has booted", budget: 1, cuts: whole,
			starts: []string{"cloned-primary", "cloned-mirror"}, verbs: withClones},
		{name: "break-glass", about: "a correct break glass, at any moment", budget: 2, narrow: true,
			cuts: whole, starts: []string{"isolated", "witness-lost"}, verbs: []verb{breakGlass, cut}},
		{name: "overrides", about: "what happens after a break glass", budget: 1, cuts: links,
			starts: []string{"primary-overridden", "mirror-overridden"},
			verbs: []verb{cut, delay, double, dieFirst, dieThen, failOp, election, outlived, restart, reboot, crash, freeze,
				restore}},
	}, revertFamilies(), replicaFamilies())
}
