package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Named records to apply commands to.
func emptyRecord() pair.Record   { return pair.Record{} }
func formingRecord() pair.Record { return applied(emptyRecord(), createCommand()) }
func soleRecord() pair.Record    { return applied(formingRecord(), pair.Begin{}) }
func leasedRecord() pair.Record  { return applied(soleRecord(), pair.Arm{Host: "a"}) }
func pausedRecord() pair.Record  { return applied(soleRecord(), pair.SetMode{Mode: pair.ModeManual}) }
func removedRecord() pair.Record { return applied(formingRecord(), pair.Remove{Cause: "test"}) }

func restoredRecord() pair.Record { return applied(leasedRecord(), pair.Restore{Generation: 1}) }

// recordInProcedure returns a leased pair at the given step of a procedure.
func recordInProcedure(kind pair.ProcedureKind, step pair.ProcedureStep, accept bool) pair.Record {
	r := applied(leasedRecord(), pair.StartProcedure{Procedure: newProcedure(kind, accept)})
	if step != pair.StepRelease {
		r = applied(r, pair.StepProcedure{ID: "x", Step: step, Timeout: time.Second})
	}
	return r
}

func newProcedure(kind pair.ProcedureKind, accept bool) pair.Procedure {
	return pair.Procedure{ID: "x", Kind: kind, Step: pair.StepRelease, Epoch: 1, Target: "b", Timeout: time.Second,
		AcceptLoss: accept}
}

func applied(r pair.Record, b pair.Body) pair.Record {
	next, _, err := r.Apply(pair.Command{Pair: "p1", Revision: r.Revision, Term: 1, Body: b}, 1)
	if err != nil {
		panic(err)
	}
	return next
}

func policyOf(name string) pair.Policy {
	p, ok := pair.ProfilePolicy(name)
	if !ok {
		panic(name)
	}
	return p
}

// TestEachCommand applies each kind of command in states that accept it and states that refuse it.
func TestEachCommand(t *testing.T) {
	bad := createCommand()
	bad.Policy.Guard = 0
	c := pair.Member{Host: "c", Instance: "db"}
	fast := policyOf("fast")
	for _, test := range []struct {
		name string
		to   pair.Record
		body pair.Body
		want pair.Reason // none: accepted
	}{
		{"create", emptyRecord(), createCommand(), pair.ReasonNone},
		{"create what exists", soleRecord(), createCommand(), pair.ReasonNameTaken},
		{"create with a policy that is not safe", emptyRecord(), bad, pair.ReasonBadSpec},
		{"create a removed pair", removedRecord(), createCommand(), pair.ReasonRemoved},
		{"begin", formingRecord(), pair.Begin{}, pair.ReasonNone},
		{"begin twice", soleRecord(), pair.Begin{}, pair.ReasonForming},
		{"begin a restored pair", restoredRecord(), pair.Begin{}, pair.ReasonForming},
		{"announce", soleRecord(), pair.Announce{Member: pair.Member{Host: "b", Instance: "db", LinkAddress: "b:1"}}, pair.ReasonNone},
		{"announce an unknown host", soleRecord(), pair.Announce{Member: c}, pair.ReasonBadSpec},
		{"announce another instance", soleRecord(), pair.Announce{Member: pair.Member{Host: "b", Instance: "x"}}, pair.ReasonBadSpec},
		{"arm", soleRecord(), pair.Arm{Host: "a"}, pair.ReasonNone},
		{"arm again", leasedRecord(), pair.Arm{Host: "a"}, pair.ReasonNone},
		{"arm by the mirror", soleRecord(), pair.Arm{Host: "b"}, pair.ReasonNotPrimary},
		{"arm while paused", pausedRecord(), pair.Arm{Host: "a"}, pair.ReasonNotAutomatic},
		{"arm while a release is asked", recordInProcedure(pair.KindForced, pair.StepRelease, true), pair.Arm{Host: "a"},
			pair.ReasonProcedureUnderWay},
		{"arm while the new primary comes up", recordInProcedure(pair.KindFailover, pair.StepPromote, false), pair.Arm{Host: "a"},
			pair.ReasonNone},
		{"arm while forming", formingRecord(), pair.Arm{Host: "a"}, pair.ReasonNotPrimary},
		{"arm a nonexistent pair", emptyRecord(), pair.Arm{Host: "a"}, pair.ReasonUnknownPair},
		{"expose", leasedRecord(), pair.Expose{Host: "a"}, pair.ReasonNone},
		{"expose again", soleRecord(), pair.Expose{Host: "a"}, pair.ReasonNone},
		{"expose by the mirror", leasedRecord(), pair.Expose{Host: "b"}, pair.ReasonNotPrimary},
		{"expose while a hand-over is asked", recordInProcedure(pair.KindSwitchover, pair.StepRelease, false), pair.Expose{Host: "a"},
			pair.ReasonNone},
		{"expose while leases are withheld", recordInProcedure(pair.KindForced, pair.StepWithhold, true), pair.Expose{Host: "a"},
			pair.ReasonProcedureUnderWay},
		{"promote", leasedRecord(), pair.Promote{To: "b", Procedure: "y"}, pair.ReasonNone},
		{"promote the primary", leasedRecord(), pair.Promote{To: "a", Procedure: "y"}, pair.ReasonAlreadyPrimary},
		{"promote an unknown host", leasedRecord(), pair.Promote{To: "c", Procedure: "y"}, pair.ReasonAlreadyPrimary},
		{"promote in another's procedure", recordInProcedure(pair.KindSwitchover, pair.StepRelease, false),
			pair.Promote{To: "b", Procedure: "y"}, pair.ReasonProcedureUnderWay},
		{"promote in its procedure", recordInProcedure(pair.KindSwitchover, pair.StepRelease, false),
			pair.Promote{To: "b", Procedure: "x"}, pair.ReasonNone},
		{"promote with unaccepted loss", recordInProcedure(pair.KindForced, pair.StepWithhold, false),
			pair.Promote{To: "b", Procedure: "x", Forced: true}, pair.ReasonLossNotAccepted},
		{"promote with loss without a procedure", soleRecord(), pair.Promote{To: "b", Procedure: "y", Forced: true},
			pair.ReasonLossNotAccepted},
		{"promote with accepted loss", recordInProcedure(pair.KindForced, pair.StepWithhold, true),
			pair.Promote{To: "b", Procedure: "x", Forced: true}, pair.ReasonNone},
		{"promote in a procedure of an older epoch",
			applied(recordInProcedure(pair.KindSwitchover, pair.StepRelease, false), pair.Reinstate{}),
			pair.Promote{To: "b", Procedure: "x"}, pair.ReasonStaleEpoch},
		{"promote while forming", formingRecord(), pair.Promote{To: "b", Procedure: "y"}, pair.ReasonForming},
		{"reinstate", leasedRecord(), pair.Reinstate{Cause: "test"}, pair.ReasonNone},
		{"reinstate while forming", formingRecord(), pair.Reinstate{}, pair.ReasonForming},
		{"pause", leasedRecord(), pair.SetMode{Mode: pair.ModeManual}, pair.ReasonNone},
		{"pause during a procedure", recordInProcedure(pair.KindSwitchover, pair.StepRelease, false),
			pair.SetMode{Mode: pair.ModeManual}, pair.ReasonProcedureUnderWay},
		{"pause a nonexistent pair", emptyRecord(), pair.SetMode{Mode: pair.ModeManual}, pair.ReasonUnknownPair},
		{"pause a removed pair", removedRecord(), pair.SetMode{Mode: pair.ModeManual}, pair.ReasonRemoved},
		{"invalid mode", leasedRecord(), pair.SetMode{}, pair.ReasonBadSpec},
		{"policy", leasedRecord(), pair.SetPolicy{Policy: fast}, pair.ReasonNone},
		{"policy that is not safe", leasedRecord(), pair.SetPolicy{}, pair.ReasonBadSpec},
		{"lower longest lease", applied(leasedRecord(), pair.SetPolicy{Policy: fast}), pair.LowerLongest{To: time.Second},
			pair.ReasonNone},
		{"lower longest lease below the policy's", applied(leasedRecord(), pair.SetPolicy{Policy: fast}),
			pair.LowerLongest{To: 900 * ms}, pair.ReasonBadSpec},
		{"lower longest lease to what it is", leasedRecord(), pair.LowerLongest{To: 3 * time.Second}, pair.ReasonBadSpec},
		{"start a procedure", leasedRecord(), pair.StartProcedure{Procedure: newProcedure(pair.KindForced, false)}, pair.ReasonNone},
		{"start a second one", recordInProcedure(pair.KindForced, pair.StepRelease, false),
			pair.StartProcedure{Procedure: newProcedure(pair.KindForced, false)}, pair.ReasonProcedureUnderWay},
		{"start one for another epoch", applied(leasedRecord(), pair.Reinstate{}),
			pair.StartProcedure{Procedure: newProcedure(pair.KindForced, false)}, pair.ReasonStaleEpoch},
		{"start an invalid one", leasedRecord(), pair.StartProcedure{Procedure: pair.Procedure{ID: "x", Epoch: 1}},
			pair.ReasonBadSpec},
		{"start one while restored", restoredRecord(), pair.StartProcedure{Procedure: newProcedure(pair.KindForced, false)},
			pair.ReasonForming},
		{"step", recordInProcedure(pair.KindForced, pair.StepRelease, false), pair.StepProcedure{ID: "x", Step: pair.StepFence},
			pair.ReasonNone},
		{"step of another procedure", recordInProcedure(pair.KindForced, pair.StepRelease, false),
			pair.StepProcedure{ID: "y", Step: pair.StepFence}, pair.ReasonNoProcedure},
		{"step without a procedure",
			leasedRecord(), pair.StepProcedure{ID: "x", Step: pair.StepFence}, pair.ReasonNoProcedure},
		{"end", recordInProcedure(pair.KindForced, pair.StepRelease, false), pair.EndProcedure{ID: "x"}, pair.ReasonNone},
		{"end of another procedure", recordInProcedure(pair.KindForced, pair.StepRelease, false), pair.EndProcedure{ID: "y"},
			pair.ReasonNoProcedure},
		{"replace the mirror", soleRecord(), pair.ReplaceMirror{Member: c}, pair.ReasonNone},
		{"replace the mirror while leased", leasedRecord(), pair.ReplaceMirror{Member: c}, pair.ReasonRightSole},
		{"replace the mirror by the primary", soleRecord(), pair.ReplaceMirror{Member: pair.Member{Host: "a", Instance: "db"}},
			pair.ReasonBadSpec},
		{"replace the mirror by a host without a name", soleRecord(), pair.ReplaceMirror{}, pair.ReasonBadSpec},
		{"replace the mirror by a host without an instance", soleRecord(), pair.ReplaceMirror{Member: pair.Member{Host: "c"}},
			pair.ReasonBadSpec},
		{"replace the mirror during a procedure", recordInProcedure(pair.KindRemove, pair.StepUnmanage, false),
			pair.ReplaceMirror{Member: c}, pair.ReasonProcedureUnderWay},
		{"remove while forming", formingRecord(), pair.Remove{}, pair.ReasonNone},
		{"remove without a procedure", soleRecord(), pair.Remove{}, pair.ReasonNoProcedure},
		{"remove in another kind of procedure", recordInProcedure(pair.KindForced, pair.StepRelease, false), pair.Remove{},
			pair.ReasonNoProcedure},
		{"remove", recordInProcedure(pair.KindRemove, pair.StepUnmanage, false), pair.Remove{}, pair.ReasonNone},
		{"restore", leasedRecord(), pair.Restore{Generation: 1}, pair.ReasonNone},
		{"restore to the current generation", restoredRecord(), pair.Restore{Generation: 1}, pair.ReasonStaleRevision},
		{"restore a removed pair", removedRecord(), pair.Restore{Generation: 1}, pair.ReasonRemoved},
		{"adopt", restoredRecord(), pair.Adopt{Epoch: 5, Primary: "b"}, pair.ReasonNone},
		{"adopt while forming", formingRecord(), pair.Adopt{Epoch: 5, Primary: "b"}, pair.ReasonNone},
		{"adopt what is not restored", leasedRecord(), pair.Adopt{Epoch: 5, Primary: "b"}, pair.ReasonRestored},
		{"adopt a past epoch", restoredRecord(), pair.Adopt{Epoch: 1, Primary: "b"}, pair.ReasonRestored},
		{"adopt an unknown host", restoredRecord(), pair.Adopt{Epoch: 5, Primary: "c"}, pair.ReasonRestored},
		{"note", leasedRecord(), pair.Note{Kind: pair.FactWouldFailOver, Cause: "test"}, pair.ReasonNone},
	} {
		t.Run(test.name, func(t *testing.T) {
			before := test.to
			after, facts, err := before.Apply(pair.Command{Pair: "p1", Revision: before.Revision, Term: 1, At: 9, Body: test.body}, 1)
			wantRefusal(t, asRefusal(err), test.want)
			if err != nil {
				if after != before || len(facts) != 0 {
					t.Errorf("a refused command left %+v and %v", after, facts)
				}
				return
			}
			wantRevision(t, before, after, test.body)
			if len(facts) != 1 || facts[0].Revision != after.Revision || facts[0].Epoch != after.Epoch ||
				facts[0].Kind == "" || facts[0].Cause == "" || strings.HasSuffix(facts[0].Cause, ".") {
				t.Errorf("facts %+v", facts)
			}
			_, remove := test.body.(pair.Remove) // a pair that is being removed gets no lease, although its epoch stays
			if moves := after.Epoch != before.Epoch; pair.MovesEpoch(test.body) != (moves || remove) {
				t.Errorf("epoch goes from %d to %d, MovesEpoch reports %t", before.Epoch, after.Epoch, !moves)
			}
		})
	}
}

func asRefusal(err error) *pair.Refusal {
	if err == nil {
		return nil
	}
	return err.(*pair.Refusal)
}

func wantRevision(t *testing.T, before, after pair.Record, b pair.Body) {
	t.Helper()
	want := before.Revision + 1
	switch b := b.(type) {
	case pair.Note:
		if after != before {
			t.Errorf("a note changed the record to %+v", after)
		}
		want = before.Revision
	case pair.Restore:
		want = protocol.NewRevision(b.Generation) + 1
	}
	if after.Revision != want {
		t.Errorf("revision went from %v to %v, want %v", before.Revision, after.Revision, want)
	}
}

// TestWhatACommandChanges checks the effects that the protocol relies on.
func TestWhatACommandChanges(t *testing.T) {
	for _, test := range []struct {
		name string
		got  pair.Record
		ok   func(r pair.Record) bool
	}{
		{"a new pair is sole and has no epoch", formingRecord(), func(r pair.Record) bool {
			return r.Right == pair.RightSole && r.Epoch == 0 && r.Mirror == "b" && r.LongestLease == 3*time.Second
		}},
		{"the first epoch is 1, sole", soleRecord(), func(r pair.Record) bool { return r.Epoch == 1 && r.Right == pair.RightSole }},
		{"a promotion leaves the right leased", applied(leasedRecord(), pair.Promote{To: "b", Procedure: "y"}),
			func(r pair.Record) bool {
				return r.Right == pair.RightLeased && r.Primary == "b" && r.Mirror == "a" && r.Epoch == 2 &&
					r.Procedure.Step == pair.StepPromote && r.Procedure.Kind == pair.KindFailover && r.Procedure.Epoch == 1
			}},
		{"a reinstatement leaves right and hosts", applied(leasedRecord(), pair.Reinstate{}), func(r pair.Record) bool {
			return r.Right == pair.RightLeased && r.Primary == "a" && r.Epoch == 2
		}},
		{"a pause makes the right sole", applied(leasedRecord(), pair.SetMode{Mode: pair.ModeObserve}), func(r pair.Record) bool {
			return r.Right == pair.RightSole && !r.Armed()
		}},
		{"resuming leaves the right sole", applied(pausedRecord(), pair.SetMode{Mode: pair.ModeAutomatic}), func(r pair.Record) bool {
			return r.Right == pair.RightSole
		}},
		{"a restore ends procedures and opens a generation", applied(recordInProcedure(pair.KindForced, pair.StepFence, true),
			pair.Restore{Generation: 4}), func(r pair.Record) bool {
			return r.Stage == pair.StageRestored && r.Procedure == nil && r.Revision.String() == "4.1"
		}},
		{"an adoption is sole", applied(restoredRecord(), pair.Adopt{Epoch: 7, Primary: "b"}), func(r pair.Record) bool {
			return r.Stage == pair.StageReady && r.Right == pair.RightSole && r.Primary == "b" && r.Mirror == "a" && r.Epoch == 7
		}},
		{"a new mirror comes with a new epoch, and the primary is to announce itself again",
			applied(applied(soleRecord(), pair.Announce{Member: pair.Member{Host: "a", Instance: "db", LinkAddress: "a:1"}}),
				pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}), func(r pair.Record) bool {
				a, _ := r.Member("a")
				_, old := r.Member("b")
				return r.Epoch == 2 && r.Mirror == "c" && r.Partner("a") == "c" && !old && a.LinkAddress == ""
			}},
		{"a removed pair keeps its id", removedRecord(), func(r pair.Record) bool {
			return r.Stage == pair.StageRemoved && r.ID == "p1" && r.Right == pair.RightSole
		}},
		{"the outcome of a procedure is kept",
			applied(recordInProcedure(pair.KindForced, pair.StepFence, true), pair.EndProcedure{ID: "x", Reason: pair.ReasonFenceFailed}),
			func(r pair.Record) bool {
				return r.Procedure == nil && r.Last.Procedure.ID == "x" && !r.Last.Done && r.Last.Reason == pair.ReasonFenceFailed
			}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if !test.ok(test.got) {
				t.Errorf("got %+v (procedure %+v)", test.got, test.got.Procedure)
			}
		})
	}
}

// TestRevisionAndTermMustHold checks rule R6.
func TestRevisionAndTermMustHold(t *testing.T) {
	r := soleRecord()
	for _, test := range []struct {
		name     string
		revision protocol.Revision
		term     pair.Term // of the command
		entry    pair.Term // of the log entry
		body     pair.Body
		want     pair.Reason
	}{
		{"as decided", r.Revision, 4, 4, pair.Arm{Host: "a"}, pair.ReasonNone},
		{"older revision", r.Revision - 1, 4, 4, pair.Arm{Host: "a"}, pair.ReasonStaleRevision},
		{"newer revision", r.Revision + 1, 4, 4, pair.Arm{Host: "a"}, pair.ReasonStaleRevision},
		{"decided in an older term", r.Revision, 3, 4, pair.Arm{Host: "a"}, pair.ReasonStaleTerm},
		{"logged in an older term", r.Revision, 4, 3, pair.Arm{Host: "a"}, pair.ReasonStaleTerm},
		{"a restore has no term", r.Revision, 0, 4, pair.Restore{Generation: 1}, pair.ReasonNone},
		{"a restore has a revision", r.Revision - 1, 0, 4, pair.Restore{Generation: 1}, pair.ReasonStaleRevision},
		{"a note has a revision too",
			r.Revision - 1, 4, 4, pair.Note{Kind: pair.FactWouldFailOver}, pair.ReasonStaleRevision},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, _, err := r.Apply(pair.Command{Pair: "p1", Revision: test.revision, Term: test.term, Body: test.body}, test.entry)
			wantRefusal(t, asRefusal(err), test.want)
		})
	}
}

func TestTheWallClockIsNeverSetBack(t *testing.T) {
	r := soleRecord()
	for _, at := range []int64{500, 400, 600} {
		before := r
		var err error
		r, _, err = r.Apply(pair.Command{Pair: "p1", Revision: r.Revision, Term: 1, At: at, Body: pair.Reinstate{}}, 1)
		if err != nil || r.Changed != max(before.Changed, at) || r.EpochChanged != r.Changed {
			t.Errorf("at %d: changed %d after %d, epoch changed %d, %v", at, r.Changed, before.Changed, r.EpochChanged, err)
		}
	}
}

type unknownBody struct{ pair.Arm }

func TestUnknownCommandEndsTheNode(t *testing.T) {
	defer func() {
		if reported, _ := recover().(string); !strings.Contains(reported, "upgrade this node") {
			t.Errorf("recovered %q", reported)
		}
	}()
	r := soleRecord()
	_, _, _ = r.Apply(pair.Command{Pair: "p1", Revision: r.Revision, Term: 1, Body: unknownBody{}}, 1)
}
