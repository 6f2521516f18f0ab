package model

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

// These tests cover the cases outside the failure table: sessions without a witness, forced service, SAFETY OFF,
// and the split-brain window after a restart.

func TestWithoutWitness(t *testing.T) {
	for _, row := range []struct {
		name string
		run  func(*world)
	}{
		{"mirror lost", func(w *world) {
			w.m.Crash()
			w.untilIs(w.p, "principal DISCONNECTED")
			w.writeRow(w.p)
			w.m = restartInstance(w.t, w.m)
			w.awaitSynchronized()
		}},
		{"principal lost: forced service loses nothing that was synchronized", func(w *world) {
			stop := w.startLoad(w.p)
			w.p.Crash()
			stop()
			w.untilIs(w.m, "mirror DISCONNECTED")
			w.expectStable("neither accepts writes", func() bool { return !isWritable(w.m) })
			w.runVerb(w.m, ForceService, "")
			w.untilIs(w.m, "principal SUSPENDED")
			w.nothingLost(w.m)
			w.writeRow(w.m)
		}},
		{"link cut: a commit waits for the timeout, then the principal is exposed", func(w *world) {
			cutLink(w.p, w.m, true)
			begun := time.Now()
			w.writeRow(w.p)
			if took := time.Since(begun); took < 4*testSecond {
				w.t.Fatalf("the commit waited only %v", took)
			}
			w.expectStable("the mirror waits", func() bool { return isWritable(w.p) && !isWritable(w.m) })
			cutLink(w.p, w.m, false)
			w.awaitSynchronized()
		}},
		{"link reset: exposed at once", func(w *world) {
			w.p.Knobs().Reset(w.m.EndpointAddress())
			w.writeRow(w.p)
			w.awaitSynchronized()
			w.writeRow(w.p)
		}},
		{"endpoint restarted on the mirror: forced service while the principal lives", func(w *world) {
			check(w.t, w.m.AlterEndpoint(w.t.Context(), false))
			w.untilIs(w.m, "mirror DISCONNECTED")
			cutLink(w.p, w.m, true) // or the principal could reconnect first
			check(w.t, w.m.AlterEndpoint(w.t.Context(), true))
			w.runVerb(w.m, ForceService, "")
			cutLink(w.p, w.m, false)
			w.untilIs(w.p, "mirror SUSPENDED")
			w.nothingLost(w.m)
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			row.run(startMirrored(t, false))
		})
	}
}

// TestForcedServiceLosesExactly checks split brain: two principals, and the commits that RESUME discards.
func TestForcedServiceLosesExactly(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	cutLink(w.p, w.m, true)
	w.untilIs(w.p, "principal DISCONNECTED")
	w.untilIs(w.m, "mirror DISCONNECTED")
	before := len(w.acked)
	w.writeRow(w.p)
	w.writeRow(w.p)
	want := slices.Clone(w.acked[before:])
	w.runVerb(w.m, ForceService, "")
	w.writeRow(w.m)
	if !isWritable(w.p) || !isWritable(w.m) {
		t.Fatal("without a witness both serve after a forced service")
	}
	done := w.p.Done(testDB)
	cutLink(w.p, w.m, false)
	<-done
	w.untilIs(w.p, "mirror SUSPENDED")
	w.untilIs(w.m, "principal SUSPENDED")
	end := mirroringRow(w.p).EndOfLog
	w.writeRow(w.m)
	if now := mirroringRow(w.p); now.EndOfLog != end || now.RoleSequence != 2 {
		t.Fatalf("before RESUME the old principal keeps what it has: %+v", now)
	}
	w.expectError(w.p, Resume, 1470)
	// The view shows SUSPENDED whether or not the partner is connected, and RESUME needs it.
	w.waitUntil("the new principal has its mirror", func() (connected bool) {
		w.m.runInLoop(func() { connected = w.m.findSession(testDB).connected })
		return connected
	})
	w.runVerb(w.m, Resume, "")
	w.untilIs(w.m, "principal SYNCHRONIZED")
	w.untilIs(w.p, "mirror SYNCHRONIZED")
	w.failover(w.m, w.p)
	w.untilServes(w.p)
	for _, i := range []*Instance{w.p} {
		if lost := w.lostRows(i); !slices.Equal(lost, want) {
			t.Fatalf("lost on %s: %v, want %v", i.Name(), lost, want)
		}
	}
}

// TestSalvage removes mirroring instead of resuming, so the old principal keeps the commits that the new one
// lacks.
func TestSalvage(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	cutLink(w.p, w.m, true)
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.untilIs(w.p, "principal DISCONNECTED")
	w.writeRow(w.p)
	w.runVerb(w.m, ForceService, "")
	cutLink(w.p, w.m, false)
	w.untilIs(w.p, "mirror SUSPENDED")
	w.runVerb(w.p, PartnerOff, "")
	w.runVerb(w.p, Recover, "")
	w.nothingLost(w.p)
	w.waitUntil("removed on the other side too", func() bool { return mirroringRow(w.m).GUID == "" })
	w.writeRow(w.m)
}

// TestRestartHole restarts an old principal without a witness after forced service. It accepts writes until it
// reaches its partner.
func TestRestartHole(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	w.p.Crash()
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.runVerb(w.m, ForceService, "")
	o := w.p.options
	o.Endpoint, o.Quiet = w.p.bound, 4*testLinkTimeout
	w.p = reopen(t, o)
	if !isWritable(w.p) || !isWritable(w.m) {
		t.Fatal("the old principal must accept writes until it reaches its partner")
	}
	w.writeRow(w.p)
	w.untilIs(w.p, "mirror SUSPENDED")
}

func TestSafetyOff(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	w.runVerb(w.p, SafetyOff, "")
	w.expectError(w.p, Failover, 1477)
	w.runVerb(w.p, Timeout, "30000") // A commit that waited for the mirror would outlast the test.
	cutLink(w.p, w.m, true)
	w.writeRow(w.p)
	w.runVerb(w.p, Timeout, "5")
	cutLink(w.p, w.m, false)
	w.runVerb(w.p, SafetyFull, "")
	w.awaitSynchronized()
	w.p.Crash()
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.runVerb(w.m, ForceService, "")
	w.nothingLost(w.m)
}

// TestSafetyOffNeverFailsOver has a witness, which may not promote a mirror that may lack commits.
func TestSafetyOffNeverFailsOver(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, true)
	w.runVerb(w.p, SafetyOff, "")
	w.waitUntil("known", func() bool { return mirroringRow(w.m).SafetyDesc == "OFF" })
	w.p.Crash()
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	// Refused while the mirror is disconnected from the witness, which happens briefly on a busy machine.
	w.waitUntil("service can be forced", func() bool {
		return w.m.AlterMirroring(t.Context(), testDB, ForceService, "") == nil
	})
	w.untilIs(w.m, "principal SUSPENDED")
}

func TestAcknowledgedThenFailed(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	w.p.Knobs().FailNext(testDB, Failover, nil)
	w.runVerb(w.p, Failover, "")
	w.expectStable("nothing happens", func() bool { return isWritable(w.p) })
	w.awaitSynchronized()
	w.p.Knobs().FailNext(testDB, Failover, userError(1404, "busy"))
	w.expectError(w.p, Failover, 1404)
	w.failover(w.p, w.m)
	w.untilServes(w.m)
}

// TestFailoverWaitsForRedo shows PENDING_FAILOVER while the mirror has a redo queue.
func TestFailoverWaitsForRedo(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, true)
	w.m.Knobs().StopRedo(testDB, true)
	w.writeRow(w.p)
	if r := mirroringRow(w.m); r.RedoQueueKB == 0 || r.Desc != "SYNCHRONIZED" {
		t.Fatalf("hardened is enough for SYNCHRONIZED: %+v", r)
	}
	w.p.Knobs().Delay(w.m.EndpointAddress(), time.Millisecond)
	result := make(chan error, 1)
	go func() { result <- w.p.AlterMirroring(t.Context(), testDB, Failover, "") }()
	w.untilIs(w.p, "principal PENDING_FAILOVER")
	w.untilError(w.p, 952)
	w.m.Knobs().StopRedo(testDB, false)
	check(t, <-result)
	w.untilServes(w.m)
	w.nothingLost(w.m)
}

// TestFailoverBrokenOff loses the mirror during a failover: the principal rejects clients until it reconnects.
func TestFailoverBrokenOff(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	w.m.Knobs().StopRedo(testDB, true)
	w.writeRow(w.p)
	result := make(chan error, 1)
	go func() { result <- w.p.AlterMirroring(t.Context(), testDB, Failover, "") }()
	w.untilIs(w.p, "principal PENDING_FAILOVER")
	w.m.Crash()
	var e *Error
	if err := <-result; !errors.As(err, &e) || e.Number != 1421 {
		t.Fatalf("SET PARTNER FAILOVER whose partner is gone: %v", err)
	}
	w.expectStable("neither accepts writes", func() bool { return !isWritable(w.p) })
	w.m = restartInstance(t, w.m)
	w.awaitSynchronized()
	w.writeRow(w.p)
}

// witnessEntries returns a witness's stored entries.
func witnessEntries(i *Instance) (all []savedWatch) {
	i.runInLoop(func() {
		for _, w := range i.watched {
			all = append(all, w.savedWatch)
		}
	})
	return all
}

func TestSetWitness(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	partner := startInstance(t, "X", "PARTNER")
	check(t, w.p.CreateDatabase("other"))
	refused := func(what, witness string, want int32) {
		t.Helper()
		var e *Error
		w.waitUntil(what, func() bool { // a machine pause briefly disconnects the partners, which gives error 1426
			err := w.p.AlterMirroring(t.Context(), testDB, SetWitness, witness)
			return errors.As(err, &e) && (e.Number == want || e.Number != 1426)
		})
		if e.Number != want {
			t.Fatalf("%s: got %v, want %d", what, e, want)
		}
	}
	refused("an endpoint for partners only", partner.EndpointAddress(), 1427)
	refused("nothing listens", "127.0.0.1:1", 1456)
	first, second := startInstance(t, "W1", "WITNESS"), startInstance(t, "W2", "ALL")
	first.Knobs().Cut(w.m.EndpointAddress(), true, true)
	refused("the mirror does not reach it", first.EndpointAddress(), 1456)
	first.Knobs().Cut(w.m.EndpointAddress(), false, false)
	w.runVerb(w.p, SetWitness, first.EndpointAddress())
	w.w = first
	w.awaitFullQuorum()
	w.runVerb(w.p, SetWitness, second.EndpointAddress())
	w.w = second
	w.awaitFullQuorum()
	w.waitUntil("the old witness has forgotten", func() bool { return len(witnessEntries(first)) == 0 })
	if all := witnessEntries(second); len(all) != 1 || all[0].Exposed {
		t.Fatalf("the new witness remembers %+v", all)
	}
	w.m.Crash()
	w.untilIs(w.p, "principal DISCONNECTED")
	refused("the mirror is away", first.EndpointAddress(), 1426)
	w.runVerb(w.p, WitnessOff, "")
	second.Crash()
	w.writeRow(w.p)
	w.m = restartInstance(t, w.m)
	w.awaitSynchronized()
}

// TestCommitOutcomeOpen checks that a commit can still take effect after its client timed out.
func TestCommitOutcomeOpen(t *testing.T) {
	t.Parallel()
	w := startMirrored(t, false)
	cutLink(w.p, w.m, true)
	if err := w.tryWrite(w.p, testSecond); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a commit while the mirror is unresponsive: %v", err)
	}
	cutLink(w.p, w.m, false)
	w.writeRow(w.p)
	values, err := w.p.Select(testDB, "t")
	if err != nil || len(values) != w.written {
		t.Fatalf("rows: %v %v", values, err)
	}
}
