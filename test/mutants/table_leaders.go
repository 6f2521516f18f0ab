package main

const (
	arbiterFile = "witnessd/arbiter/arbiter.go"
	confirmFile = "witnessd/arbiter/confirm.go"
)

// leaders are mistakes about who may speak for the witness, and what a new leader knows (R2, R4, R13).
func leaders() []mutant {
	return []mutant{
		{"outage-up-to-the-decision", "R13", "The leader knows how long nobody has served when it promotes the mirror.",
			one("witnessd/pair/cost.go", "	done.Outage += time.Duration(max(0, at-c.At)) * time.Millisecond\n", ""),
			[]try{scenario("TestTextScenarios")}},
		{"outage-before-the-term-forgotten", "R4", "A new leader cannot know who served before it.",
			one("witnessd/pair/estimate.go", "last.Report.Promise > 0 && e.Report.Promise <= 0:", "false:"),
			[]try{scenario("TestTextScenarios")}},
		{"confirmed-by-late-answers", "R2",
			"A message is numbered when its answer is there; then it is known to count.",
			one("raftstore/transport.go",
				`	number := t.confirm.nextNumber()
	err := t.NetworkTransport.AppendEntries(id, address, request, response)
`,
				`	err := t.NetworkTransport.AppendEntries(id, address, request, response)
	number := t.confirm.nextNumber()
`),
			[]try{whole("TestLateAnswersConfirmNothing")}},
		{"answers-unconfirmed", "R2", "The log says that this node leads; that is confirmation enough.",
			[]edit{
				{confirmFile, "if t.oldestMark > mark {", "if t.oldestMark > mark && !leading {"},
				{confirmFile, "case q.mark > mark:", "case q.mark > mark && !leading:"},
			},
			[]try{whole("TestLateAnswersConfirmNothing")}},
		{"term-before-the-barrier", "R2", "Raft tells of a leadership when it is one.",
			one("raftstore/lead.go", "return nil, s.raft.Barrier(s.timing.RPC).Error()", "return nil, nil"),
			[]try{whole("TestNoGrantBeforeTheBarrier")}},
		{"no-grace", "R4", "A new leader has granted nothing, so there is nothing to wait for.",
			one(watchFile, "LeaseUntil: now.Add(r.LongestLease)", "LeaseUntil: now"),
			[]try{sim()}},
		{"watch-survives-its-term", "R4", "A leader that leads again knows all pairs already, and need not wait.",
			[]edit{
				{arbiterFile, `	t := newTerm(ctx, a.options, number)
`, `	t := newTerm(ctx, a.options, number)
	for id, w := range a.kept {
		if d := t.pairs[id]; d != nil {
			w.Term, w.Pending = number, pair.Pending{}
			d.watch = w
		}
	}
`},
				{arbiterFile, `	t.close()
`, `	t.close()
	a.kept = map[pair.ID]pair.Watch{}
	for id, d := range t.pairs {
		a.kept[id] = d.watch
	}
`},
				{arbiterFile, `	options Options

	mu `, `	options Options
	kept    map[pair.ID]pair.Watch

	mu `},
			},
			[]try{whole("TestWatchEndsWithItsTerm")}},
		{"promotion-is-no-grant", "R4", "The new primary gets its first lease when it asks for one.",
			one(stepFile, `		w.LeaseUntil = now.Add(r.LongestLease)
`, ""),
			[]try{scenario("TestMutantsOfPromises")}},
		{"first-lease-for-ever", "R4", "A new primary that does not know of its epoch needs a lease all the more.",
			one(stepFile, "firstLease(a.Lease, w.LeaseUntil.Sub(e.Receipt))", "max(0, a.Lease)"),
			[]try{scenario("TestForcedFailover")}},
		{"step-clock-from-the-log", "R13",
			"The procedure says when it was started, so any leader can tell when it is late.",
			one(procedureFile,
				"late := now.Sub(w.step.Since) >= p.Timeout",
				"late := now.Sub(Instant(p.Started)*1e6) >= p.Timeout"),
			[]try{scenario("TestForcedFailover")}},
		{"procedure-not-resumed", "R13", "The clock of a step starts when the step is applied.",
			[]edit{
				{stepFile, `	w = trackProcedureStep(r, w, now)
	w = trackDrillStep`, "\tw = trackDrillStep"},
				{stepFile, `	w.Pending = Pending{}
	if r.Epoch != e.Before.Epoch {`,
					`	w.Pending = Pending{}
	w = trackProcedureStep(r, w, now)
	if r.Epoch != e.Before.Epoch {`},
				{procedureFile, "late := now.Sub(w.step.Since) >= p.Timeout",
					"late := w.step.ID == p.ID && now.Sub(w.step.Since) >= p.Timeout"},
			},
			[]try{sim()}},
	}
}
