package pair_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// votersOn returns a voter for each machine. A leading "-" marks one that is down.
func votersOn(machines string) (nodes []pair.Node) {
	for name := range strings.FieldsSeq(machines) {
		id, down := strings.CutPrefix(name, "-")
		nodes = append(nodes, pair.Node{ID: id, Addresses: []string{"127.0.0.1:7400"}, Voter: true, Up: !down})
	}
	return nodes
}

func TestReadyAgreesWithWhatIf(t *testing.T) {
	for machines, want := range map[string]struct{ ready, endsWait bool }{
		"x": {true, true}, "x y -z": {true, true}, "a b z": {true, true}, "-a y z": {true, true},
		"a y -z": {}, "b y -z": {}, "a b x -y -z": {}, "A.example.org y -z": {}, "ab.example.org y -z": {true, true},
		"a": {false, true}, "b": {false, true}, "a y": {false, true},
	} {
		l, nodes := armedLeader(t), votersOn(machines)
		l.sendReports("a", "b")
		survives := true
		for _, m := range l.r.Members {
			lost := pair.Lost{Hosts: map[pair.HostID]bool{m.Host: true}}
			lost.Witness = pair.LoseNodes(nodes, nil, []pair.Member{m}).QuorumLost()
			survives = survives && pair.Predict(l.r, l.w, l.now, lost).Fate >= pair.FateMoves
		}
		c := pair.ConditionOf(l.r, l.w, l.now, nodes)
		explained := pair.Explain(l.r, l.w, l.now)[0].WithQuorum(l.r, l.w, l.now, nodes).Ready()
		if survives != want.ready || explained != want.ready || (c.Protection == pair.ProtectionReady) != want.ready ||
			(c.Blocked == nil) != want.ready || (c.NextFault.Fate == pair.FateMoves) != want.endsWait {
			t.Errorf("nodes on %s: what-if %t, explain %t, %+v; want %+v", machines, survives, explained, c, want)
		}
	}
}

func TestDetachedMirrorIsNotReady(t *testing.T) {
	l := armedLeader(t)
	l.sendReports("a", "b")
	l.sendReport("a", func(r *pair.Report) { r.Engine.MirrorDetached = true })
	c := pair.ConditionOf(l.r, l.w, l.now, nil)
	if c.Protection != pair.ProtectionUnknown || c.NextFault.Fate != pair.FateUnknown || c.Blocked != nil {
		t.Errorf("got %+v, want an unknown outcome and a failover that is still allowed", c)
	}
	strict := l.r
	strict.Policy.Strict = true
	l.sendReport("a", withReplicaFields, func(r *pair.Report) { r.Engine.MirrorDetached = true })
	l.sendReport("b", withReplicaFields)
	if p := pair.Predict(strict, l.w, l.now, pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}); p.Fate != pair.FateDown {
		t.Errorf("a strict pair would wait with or without its mirror, but got %+v", p)
	}
	l.sendReports("a")
	if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Protection != pair.ProtectionReady {
		t.Errorf("after the mirror has reconnected: %+v", c)
	}
}

func TestStartingAgentIsNotDown(t *testing.T) {
	for starting, want := range map[bool]pair.ServiceState{true: pair.ServiceUnknown, false: pair.ServiceDown} {
		l := armedLeader(t)
		l.sendReports("a", "b")
		l.sendReport("a", func(r *pair.Report) { r.Serving, r.Starting, r.Engine = false, starting, pair.Engine{Stopped: true} })
		if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Service != want || c.Protection != pair.ProtectionUnknown {
			t.Errorf("starting %t: got %+v, want service %v and unknown protection", starting, c, want)
		}
	}
}

func TestRiskChangesOnlyTheCondition(t *testing.T) {
	for _, host := range []pair.HostID{"a", "b"} {
		l := armedLeader(t)
		l.sendReports("a", "b")
		l.sendReport(host, func(r *pair.Report) { r.Engine.Risk = "no fence" })
		c := pair.ConditionOf(l.r, l.w, l.now, nil)
		if c.Protection != pair.ProtectionAtRisk || c.Detail != string(host)+": no fence" || c.Blocked != nil {
			t.Errorf("%s: got %+v, want a pair that is at risk, and would fail over", host, c)
		}
		if bad := cmp.Or(pair.SwitchoverVerdict(l.r, l.w, l.now).Refusal(), pair.CheckNoWarnings(l.r, l.w, l.now)); bad != nil {
			t.Errorf("%s: a planned operation is refused: %v", host, bad)
		}
	}
}

func TestSiteReadinessDoubtsUnplacedNodes(t *testing.T) {
	for place, want := range map[pair.Place]bool{"site=e": true, "site=n": false, "": false} {
		l, nodes := armedLeader(t), votersOn("x y z")
		l.sendReports("a", "b")
		l.r.Members[0].Place, l.r.Members[1].Place = "site=n", "site=n"
		nodes[0].Place, nodes[1].Place, nodes[2].Place = "site=n", "site=s", place
		v := pair.Verdict{Asked: pair.QuestionSiteFailover}.WithQuorum(l.r, l.w, l.now, nodes)
		if (v.Blocked() == nil) != want {
			t.Errorf("third node in %q: %+v", place, v)
		}
	}
}

func TestSpareNeedsQuorum(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "c")
	l.r.Procedure = nil
	l.sendAllReports()
	for machines, want := range map[string]bool{"a b z": true, "a y -z": true, "b y -z": false, "b": false} {
		if got := pair.PredictSpare(l.r, l.w, l.now, votersOn(machines)); (got != "") != want {
			t.Errorf("nodes on %s: spare %q", machines, got)
		}
	}
	l.sendReport("b", withReplicaFields, func(r *pair.Report) { r.Engine.Following = false })
	if pair.PredictSpare(l.r, l.w, l.now, votersOn("b")) == "" {
		t.Error("no spare, although the node has outlived the mirror")
	}
}

func TestLabOnOneMachineIsReady(t *testing.T) {
	for address, warnings := range map[string]int{"127.0.0.1": 0, "192.0.2.1": 1} {
		l := armedLeader(t)
		l.sendReports("a", "b")
		l.r.Members[0].LinkAddress, l.r.Members[1].LinkAddress = address+":1", address+":2"
		nodes := []pair.Node{{ID: "w", Addresses: []string{address + ":3"}, Voter: true, Up: true}}
		if c := pair.ConditionOf(l.r, l.w, l.now, nodes); c.Protection != pair.ProtectionReady || len(c.Warnings) != warnings {
			t.Errorf("%s: %+v", address, c)
		}
	}
}

func TestConditionBesideReclone(t *testing.T) {
	report := func(h pair.HostID, change func(*pair.Report)) func(*leader) {
		return func(l *leader) { l.sendReport(h, withReplicaFields, change) }
	}
	for name, test := range map[string]struct {
		change     func(*leader)
		service    pair.ServiceState
		protection pair.ProtectionState
	}{
		"healthy":    {func(*leader) {}, pair.ServiceServing, pair.ProtectionReady},
		"exposed":    {func(l *leader) { l.r.Right = pair.RightSole }, pair.ServiceServing, pair.ProtectionExposed},
		"paused":     {func(l *leader) { l.mustSubmit(pauseRequest()) }, pair.ServiceServing, pair.ProtectionPaused},
		"silent":     {func(l *leader) { l.after(time.Minute) }, pair.ServiceUnreachable, pair.ProtectionNotReady},
		"new leader": {(*leader).startTerm, pair.ServiceUnknown, pair.ProtectionNotReady},
		"stopped":    {report("a", func(r *pair.Report) { r.Serving = false }), pair.ServiceDown, pair.ProtectionUnknown},
		"waiting":    {report("a", func(r *pair.Report) { r.CommitsWait = true }), pair.ServiceCommitsWait, pair.ProtectionNotReady},
		"split":      {report("d", func(r *pair.Report) { r.Serving = true }), pair.ServiceSplit, pair.ProtectionUnknown},
		"critical":   {report("b", func(r *pair.Report) { r.Engine.Critical = "x" }), pair.ServiceServing, pair.ProtectionAtRisk},
	} {
		l := leaderRunning(t, pair.KindReclone, pair.StepClone, "c")
		l.applyCommand(pair.Arm{Host: "a"})
		l.r.Policy.Strict = true
		l.after(2 * time.Second)
		l.sendAllReports()
		test.change(l)
		c := pair.ConditionOf(l.r, l.w, l.now, nil)
		if c.Service != test.service || c.Protection != test.protection || len(c.Activities) != 1 || l.r.IsBusy() {
			t.Errorf("%s: %+v", name, c)
		}
	}
}

// moveMembers applies steps such as "spare:n2" to a pair with the primary n1. A host's first letter is its site.
func moveMembers(t *testing.T, mirror pair.HostID, steps string) pair.Record {
	t.Helper()
	member := func(h pair.HostID) pair.Member {
		return pair.Member{Host: h, Instance: "main", Place: "site=" + pair.Place(h[:1])}
	}
	r := pair.Record{Name: "p", Stage: pair.StageReady, Right: pair.RightSole, Primary: "n1", Mirror: mirror,
		Members: [2]pair.Member{member("n1"), member(mirror)}, Replicas: &pair.Replicas{}}
	r.Marks.Since = 1
	for _, h := range []pair.HostID{"n2", "s1", "s2"} {
		if h != mirror {
			*r.Replicas = append(*r.Replicas, pair.Replica{Member: member(h), Spare: true})
		}
	}
	for step := range strings.FieldsSeq(steps) {
		verb, object, _ := strings.Cut(step, ":")
		h := pair.HostID(object)
		var body pair.Body = pair.ExchangeMirror{Host: h}
		switch r.Procedure = nil; verb {
		case "old":
			r.Marks.Since = 0
		case "exchange":
			r.Procedure = &pair.Procedure{Kind: pair.KindExchange, Target: h}
		case "switch":
			r.Procedure = &pair.Procedure{Kind: pair.KindExchange, Target: h, Campaign: "c"}
		case "promote":
			body = pair.Promote{To: r.Mirror}
		case "force":
			r.Procedure = &pair.Procedure{Kind: pair.KindForcedReplica, Target: h, Epoch: r.Epoch}
			body = pair.PromoteReplica{To: h, Mirror: "s2"}
		case "force-alone":
			r.Procedure = &pair.Procedure{Kind: pair.KindForcedReplica, Target: h, Epoch: r.Epoch}
			body = pair.PromoteReplica{To: h, Mirror: "n1"}
		case "replace":
			body = pair.ReplaceMirror{Member: pair.Member{Host: h, Instance: "main"}}
		case "announce":
			body = pair.Announce{Member: member(h)}
		case "sites":
			r.Policy.Sites, _ = pair.ParseSites(&r, object)
			continue
		}
		var err error
		if r, _, err = r.Apply(pair.Command{Revision: r.Revision, Body: body}, 0); err != nil {
			t.Fatalf("%s: %v", step, err)
		}
	}
	return r
}

func TestPairRemembersItsSites(t *testing.T) {
	for _, test := range []struct{ mirror, steps, want string }{
		{"s1", "spare:n2", "replace-mirror p --host s2"},
		{"s1", "exchange:n2 promote", "replace-mirror p --host s2"},
		{"s1", "promote spare:s2", "replace-mirror p --host n2"},
		{"s1", "promote switch:s2", "replace-mirror p --host n2"},
		{"s1", "replace:n3 announce:n3", "replace-mirror p --host s2"},
		{"s1", "replace:s3 announce:s3", ""},
		{"s1", "spare:n2 exchange:s2", ""},
		{"s1", "spare:n2 sites:", ""},
		{"s1", "spare:s2 promote", ""},
		{"s1", "old:n2", ""},
		{"s1", "sites:n,s promote", "switchover p --to n1"},
		{"s1", "sites:n", "replace-mirror p --host n2"},
		{"n2", "sites:n", ""},
		{"n2", "exchange:s1 spare:n2", "replace-mirror p --host s2"},
		{"n2", "switch:s1 promote switch:s2", ""},
		{"n2", "switch:s1 promote", ""},
		{"n2", "switch:s1 promote promote", ""},
		{"n2", "switch:s1 promote exchange:s2", ""},
		{"n2", "force-alone:s1", "switchover p --to n1"},
		{"n2", "force-alone:s1 promote exchange:n2", ""},
		{"n2", "force:s1", "switchover p --to n1"},
		{"n2", "force:s1 switch:n1 promote switch:n2", ""},
		{"n2", "force:s1 exchange:n1 promote exchange:n2", ""},
	} {
		r, got := moveMembers(t, pair.HostID(test.mirror), test.steps), ""
		warnings := pair.RecordedCondition(&r).Warnings
		if len(warnings) > 0 {
			got = warnings[0].Command
		}
		if strings.TrimPrefix(got, "witnessctl pair ") != test.want || test.want == "" && len(warnings) > 0 {
			t.Errorf("%+v: got %+v", test, warnings)
		}
	}
	r := moveMembers(t, "s1", "")
	for _, text := range []string{"x", "n,", ",", "n,s,n"} {
		_, bad := pair.ParseSites(&r, text)
		wantRefusal(t, bad, pair.ReasonBadSpec)
	}
	r.Policy.Sites = pair.Sites{Primary: "n", Mirror: "gone", Declared: true}
	if got, bad := pair.ParseSites(&r, "n,gone"); bad != nil || got != r.Policy.Sites {
		t.Errorf("unchanged sites: %+v, %v", got, bad)
	}
}

func TestPromotionHasTypedCause(t *testing.T) {
	for released, want := range []pair.Reason{pair.ReasonPrimarySilent, pair.ReasonReleased} {
		l := armedLeader(t)
		l.after(4 * time.Second)
		l.sendReport("b", func(r *pair.Report) { r.Promise, r.PartnerReleased = 0, protocol.Epoch(released) })
		if f := l.facts[len(l.facts)-1]; f.Kind != pair.FactPromoted || f.ProcedureKind != pair.KindFailover || f.Reason != want {
			t.Errorf("got %#v, want %s", f, want)
		}
	}
}

func TestPredictionsDuringRecloneOfMirror(t *testing.T) {
	l := leaderRunning(t, pair.KindReclone, pair.StepClone, "b")
	l.r.Right = pair.RightSole
	l.sendReport("b", withReplicaFields, func(r *pair.Report) { r.Engine.Following = false })
	if p := pair.Predict(l.r, l.w, l.now, pair.Lost{Hosts: map[pair.HostID]bool{"a": true}}); p.Fate != pair.FateDown {
		t.Errorf("without the primary: %+v", p)
	}
	if l.w.IsSpareTimerRunning(&l.r, l.now) || !l.w.IsSpareTimerRunning(&l.r, l.now.Add(time.Minute)) {
		t.Error("the spare's timer must run only once the mirror is unreachable")
	}
}

// placeHosts puts a, b, c and d in the sites that the letters name.
func (l *leader) placeHosts(sites string) {
	spares := *l.r.Replicas
	for i, m := range []*pair.Member{&l.r.Members[0], &l.r.Members[1], &spares[0].Member, &spares[1].Member} {
		m.Place = pair.Place("site=" + sites[i:i+1])
	}
}

func TestSiteAdviceNamesAUsableHost(t *testing.T) {
	for _, test := range []struct{ places, drained, broken, want string }{
		{"snnn", "", "", "--to b"},
		{"snnn", "b", "c", "--host d"},
		{"snss", "b", "", "host undrain b"},
		{"nnss", "c", "", "--host d"},
		{"nnsn", "", "c", "c is not replicating"},
		{"nnnn", "", "", "add a spare in site s"},
	} {
		l := leaderRunning(t, pair.KindReclone, pair.StepClone, "c")
		l.r.Procedure = nil
		for _, h := range []string{"b", "c", "d"} {
			l.sendReport(pair.HostID(h), withReplicaFields, func(r *pair.Report) {
				r.Drained, r.Engine.Following = h == test.drained, h != test.broken
			})
		}
		l.placeHosts(test.places)
		l.r.Policy.Sites = pair.Sites{Primary: "n", Mirror: "s", Declared: true}
		w := pair.ConditionOf(l.r, l.w, l.now, nil).Warnings[0]
		if !strings.Contains(cmp.Or(w.Command, w.Remedy), test.want) {
			t.Errorf("%+v: got %+v", test, w)
		}
	}
	r := moveMembers(t, "s1", "")
	if _, bad := pair.ParseSites(&r, "n,mars"); bad == nil || bad.Do != "known sites: n, s" {
		t.Errorf("an unknown site: %+v", bad)
	}
}

func TestSpareInTheSiteToSpan(t *testing.T) {
	for _, test := range []struct{ places, sites, want string }{
		{"nnes", "ns", "d"}, {"nnes", "sn", "d"}, {"nnsn", "ns", "d"}, {"nnee", "ns", ""}, {"nnss", "ss", ""},
	} {
		l := leaderRunning(t, pair.KindReclone, pair.StepClone, "c")
		l.r.Procedure = nil
		l.sendAllReports()
		l.placeHosts(test.places)
		l.r.Policy.Sites = pair.Sites{Primary: test.sites[:1], Mirror: test.sites[1:]}
		got := pair.NextSpare(l.r, l.w, l.now)
		if string(got) != test.want || pair.SpareVerdict(l.r, l.w, l.now).OK() != (got != "") {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}

func TestRevertedWitnessClaimsNoOutage(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.Epoch, r.Serving = r.Epoch+1, false })
	l.sendReport("b", func(r *pair.Report) { r.Epoch, r.Serving = r.Epoch+1, true })
	if c := pair.ConditionOf(l.r, l.w, l.now, nil); c.Service != pair.ServiceUnknown || c.Reason != pair.ReasonAhead {
		t.Errorf("got %+v, want unknown service because the agents are ahead", c)
	}
}

func TestOutageSpansARestore(t *testing.T) {
	l := armedLeader(t)
	l.applyCommand(pair.Restore{Generation: 1})
	l.after(20 * time.Second)
	l.sendReport("b")
	if bad := l.submitRequest(pair.ForcedFailoverRequest{}); bad == nil || !strings.Contains(bad.Detail, "is restored: a") {
		t.Errorf("got %v, want a refusal that names the missing host", bad)
	}
	if bad := l.applyCommand(pair.Adopt{Epoch: l.r.Epoch + 1, Primary: "a"}); bad != nil {
		t.Fatal(bad)
	}
	if got := pair.ConditionOf(l.r, l.w, l.now, nil).Estimate.Outage.AtLeast; got < 20*time.Second {
		t.Errorf("the outage has lasted %v, want the 20s since the restore", got)
	}
}
