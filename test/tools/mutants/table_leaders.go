package main

const (
	runnerFile  = "witnessd/leader/runner.go"
	confirmFile = "witnessd/leader/confirm.go"
)

// leaderMutants returns bugs in leadership confirmation and in a new leader's initial state (R2, R4, R13).
func leaderMutants() []mutant {
	return []mutant{
		{"outage-ends-at-decision", "R13", "The leader knows the total write downtime when it promotes the mirror.",
			oneEdit("witnessd/pair/cost.go", "	done.Outage += time.Duration(max(0, at-c.At)) * time.Millisecond\n", ""),
			[]command{scenario("TestTextScenarios")}},
		{"outage-before-term-ignored", "R4", "A new leader cannot know which host accepted writes before its term.",
			oneEdit("witnessd/pair/estimate.go", "last.Report.Promise > 0 && e.Report.Promise <= 0", "false"),
			[]command{scenario("TestTextScenarios")}},
		{"confirmed-by-late-responses", "R2",
			"A message can be numbered when its response arrives, because only then does it count.",
			oneEdit("raftstore/transport.go",
				`	number := t.confirm.nextNumber()
	err := t.NetworkTransport.AppendEntries(id, address, request, response)
`,
				`	err := t.NetworkTransport.AppendEntries(id, address, request, response)
	number := t.confirm.nextNumber()
`),
			[]command{whole("TestLateAnswersConfirmNothing")}},
		{"responses-unconfirmed", "R2", "The Raft log reports that this node leads, which is enough confirmation.",
			[]edit{
				{confirmFile, "if t.oldestMark > mark {", "if t.oldestMark > mark && !leading {"},
				{confirmFile, "case q.mark > mark:", "case q.mark > mark && !leading:"},
			},
			[]command{whole("TestLateAnswersConfirmNothing")}},
		{"term-before-the-barrier", "R2", "Raft announces leadership only once it is fully established.",
			oneEdit("raftstore/lead.go", "return nil, s.raft.Barrier(s.timing.RPC).Error()", "return nil, nil"),
			[]command{whole("TestNoGrantBeforeTheBarrier")}},
		{"no-grace-period", "R4", "A new leader has granted nothing, so there is nothing to wait for.",
			oneEdit(watchFile, "LeaseUntil: now.Add(r.LongestLease)", "LeaseUntil: now"),
			[]command{sim()}},
		{"watch-survives-its-term", "R4", "A re-elected leader already knows all pairs and need not wait.",
			[]edit{
				{runnerFile, `	t := newTerm(ctx, a.options, number, &a.steps)
`, `	t := newTerm(ctx, a.options, number, &a.steps)
	for id, w := range a.kept {
		if d := t.pairs[id]; d != nil {
			w.Term, w.Pending = number, pair.Pending{}
			d.watch = w
		}
	}
`},
				{runnerFile, `	t.close()
`, `	t.close()
	a.kept = map[pair.ID]pair.Watch{}
	for id, d := range t.pairs {
		a.kept[id] = d.watch
	}
`},
				{runnerFile, `	options Options
	steps `, `	options Options
	kept    map[pair.ID]pair.Watch
	steps `},
			},
			[]command{whole("TestWatchEndsWithItsTerm")}},
		{"promotion-not-counted-as-grant", "R4", "The new primary's first lease starts when it requests one.",
			oneEdit(stepFile, `		w.LeaseUntil = now.Add(r.LongestLease)
`, ""),
			[]command{scenario("TestMutantsOfPromises")}},
		{"first-lease-renewed-forever", "R4", "A new primary that has not learned of its epoch still needs leases.",
			oneEdit(stepFile, "firstLease(a.Lease, w.LeaseUntil.Sub(e.Receipt))", "max(0, a.Lease)"),
			[]command{scenario("TestForcedFailover")}},
		{"step-timer-from-wall-clock", "R13",
			"The procedure records its start time, so any leader can detect a timeout.",
			oneEdit(procedureFile,
				"now, now >= w.stepDeadline(r))",
				"now, now.Sub(Instant(p.Started)*1e6) >= p.Timeout)"),
			[]command{scenario("TestForcedFailover")}},
		{"procedure-not-resumed", "R13", "A step's timer starts when the step is applied.",
			[]edit{
				{stepFile, `	w = trackProcedureStep(r, w, now)
	w = trackDrillStep`, "\tw = trackDrillStep"},
				{stepFile, `	w.Pending = Pending{}
	if r.Epoch != e.Before.Epoch {`,
					`	w.Pending = Pending{}
	w = trackProcedureStep(r, w, now)
	if r.Epoch != e.Before.Epoch {`},
				{procedureFile, "now, now >= w.stepDeadline(r))",
					"now, w.step.ID == p.ID && now >= w.stepDeadline(r))"},
			},
			[]command{scenario("TestStepTimesOutUnderNewLeader")}},
	}
}
