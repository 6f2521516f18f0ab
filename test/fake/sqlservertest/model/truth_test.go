package model

import (
	"testing"
)

// TestTruthTable checks the failure table: what SQL Server does with a mirrored database when a part fails, and
// what it does afterwards. All start synchronized with full quorum. "Not detected" must not be detected here
// either.
func TestTruthTable(t *testing.T) {
	for _, row := range []struct {
		name string
		run  func(*world)
	}{
		{"1 witness lost", witnessLost},
		{"2 mirror lost", mirrorLost},
		{"3 principal lost", principalLost},
		{"4 principal lost, not synchronized", principalLostUnsynchronized},
		{"5 principal isolated", principalIsolated},
		{"6 partners cut", partnersCut},
		{"6, and then the principal lost", partnersCutThenPrincipal},
		{"7 mirror isolated", mirrorIsolated},
		{"8 principal and witness cut", principalWitnessCut},
		{"9 mirror and witness cut", mirrorWitnessCut},
		{"10 witness, then mirror lost", witnessThenMirror},
		{"11 witness, then principal lost", witnessThenPrincipal},
		{"12 both partners lost", bothPartners},
		{"13 principal and witness lost", principalAndWitness},
		{"14 failover, then the new principal lost", newPrincipalLost},
		{"15 principal hangs", principalHangs},
		{"16 log drive fails", logDriveFails},
		{"17 data drive fails", dataDriveFails},
		{"18 clients cut off", clientsCutOff},
		{"19 one of two databases fails", oneOfTwo},
		{"20 redo fails", redoFails},
		{"21 witness shared by two pairs", sharedWitness},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			row.run(startMirrored(t, true))
		})
	}
}

func witnessLost(w *world) {
	w.w.Crash()
	w.waitUntil("witness gone", func() bool { return mirroringRow(w.p).WitnessStateDesc == "DISCONNECTED" })
	w.writeRow(w.p)
	w.awaitSynchronized()
	w.failover(w.p, w.m)
	w.untilIs(w.m, "principal SYNCHRONIZED")
	w.writeRow(w.m)
	w.failover(w.m, w.p)
	w.w = restartInstance(w.t, w.w)
	w.awaitFullQuorum()
	w.nothingLost(w.p)
}

func mirrorLost(w *world) {
	w.m.Crash()
	w.untilIs(w.p, "principal DISCONNECTED")
	w.writeRow(w.p)
	w.m = restartInstance(w.t, w.m)
	w.awaitFullQuorum()
	w.p.Crash()
	w.untilServes(w.m)
	w.nothingLost(w.m)
}

func principalLost(w *world) {
	stop := w.startLoad(w.p, w.m)
	w.p.Crash()
	w.untilServes(w.m)
	w.writeRow(w.m)
	stop()
	w.nothingLost(w.m)
	w.p = restartInstance(w.t, w.p)
	w.untilIs(w.p, "mirror SYNCHRONIZED")
	w.untilIs(w.m, "principal SYNCHRONIZED")
	if mirroringRow(w.p).RoleSequence != 2 || isWritable(w.p) {
		w.t.Fatalf("the old principal: %+v", mirroringRow(w.p))
	}
	w.nothingLost(w.m)
}

func principalLostUnsynchronized(w *world) {
	w.runVerb(w.p, Suspend, "")
	w.writeRow(w.p)
	w.p.Crash()
	w.expectStable("the mirror does not serve", func() bool { return !isWritable(w.m) })
	w.p = restartInstance(w.t, w.p)
	w.untilServes(w.p)
	w.nothingLost(w.p)
	w.waitUntil("connected", func() bool { return roleAndState(w.p) == "principal SUSPENDED" && mirroringRow(w.m).RoleSequence == 1 })
	w.waitUntil("resumed", func() bool { return w.p.AlterMirroring(w.t.Context(), testDB, Resume, "") == nil })
	w.awaitFullQuorum()
}

func principalIsolated(w *world) {
	stop := w.startLoad(w.p, w.m)
	cutLink(w.p, w.m, true)
	cutLink(w.p, w.w, true)
	done := w.p.Done(testDB)
	w.untilError(w.p, 955)
	<-done
	w.untilServes(w.m)
	w.writeRow(w.m)
	stop()
	cutLink(w.p, w.m, false)
	cutLink(w.p, w.w, false)
	w.untilIs(w.p, "mirror SYNCHRONIZED")
	w.nothingLost(w.m)
}

func partnersCut(w *world) {
	stop := w.startLoad(w.p)
	cutLink(w.p, w.m, true)
	w.untilIs(w.p, "principal DISCONNECTED")
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.writeRow(w.p)
	w.expectStable("no failover", func() bool { return isWritable(w.p) && !isWritable(w.m) })
	stop()
	cutLink(w.p, w.m, false)
	w.awaitFullQuorum()
	w.nothingLost(w.p)
	w.failover(w.p, w.m)
	w.nothingLost(w.m)
}

// partnersCutThenPrincipal loses a principal that the witness knows to be exposed: the mirror lacks commits.
func partnersCutThenPrincipal(w *world) {
	cutLink(w.p, w.m, true)
	w.untilIs(w.p, "principal DISCONNECTED")
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.writeRow(w.p)
	w.p.Crash()
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	w.m.Knobs().Cut(w.p.EndpointAddress(), false, false)
	w.p = restartInstance(w.t, w.p)
	w.awaitFullQuorum()
	w.nothingLost(w.p)
}

func mirrorIsolated(w *world) {
	cutLink(w.m, w.p, true)
	cutLink(w.m, w.w, true)
	w.untilIs(w.p, "principal DISCONNECTED")
	w.writeRow(w.p)
	w.expectStable("P serves", func() bool { return isWritable(w.p) && !isWritable(w.m) })
	cutLink(w.m, w.p, false)
	cutLink(w.m, w.w, false)
	w.awaitFullQuorum()
	w.nothingLost(w.p)
}

func principalWitnessCut(w *world) {
	cutLink(w.p, w.w, true)
	w.waitUntil("witness gone", func() bool { return mirroringRow(w.p).WitnessStateDesc == "DISCONNECTED" })
	w.writeRow(w.p)
	w.awaitSynchronized()
	w.p.Crash()
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	cutLink(w.p, w.w, false)
	w.w.Knobs().Cut(w.p.EndpointAddress(), false, false)
	w.p = restartInstance(w.t, w.p)
	w.awaitFullQuorum()
	w.nothingLost(w.p)
}

func mirrorWitnessCut(w *world) {
	cutLink(w.m, w.w, true)
	w.waitUntil("witness gone", func() bool { return mirroringRow(w.m).WitnessStateDesc == "DISCONNECTED" })
	w.writeRow(w.p)
	w.awaitSynchronized()
	w.p.Crash()
	w.untilIs(w.m, "mirror DISCONNECTED")
	cutLink(w.m, w.w, false)
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	w.p = restartInstance(w.t, w.p)
	w.awaitFullQuorum()
	w.nothingLost(w.p)
}

func witnessThenMirror(w *world) {
	w.w.Crash()
	w.waitUntil("witness gone", func() bool { return mirroringRow(w.p).WitnessStateDesc == "DISCONNECTED" })
	w.m.Crash()
	w.untilError(w.p, 955)
	if err := w.p.AlterMirroring(w.t.Context(), testDB, WitnessOff, ""); err == nil {
		w.t.Fatal("SET WITNESS OFF without quorum was accepted")
	}
	w.w = restartInstance(w.t, w.w)
	w.untilServes(w.p)
	w.writeRow(w.p)
	w.w.Crash()
	w.untilError(w.p, 955)
	w.m = restartInstance(w.t, w.m)
	w.untilServes(w.p)
	w.writeRow(w.p)
	w.nothingLost(w.p)
}

func witnessThenPrincipal(w *world) {
	w.w.Crash()
	w.waitUntil("witness gone", func() bool { return mirroringRow(w.p).WitnessStateDesc == "DISCONNECTED" })
	w.writeRow(w.p)
	w.p.Crash()
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	w.expectError(w.m, ForceService, 1431)
	w.runVerb(w.m, PartnerOff, "")
	if errorNumber(w.m.Access(testDB, true)) != 927 {
		w.t.Fatalf("after PARTNER OFF: %v", w.m.Access(testDB, true))
	}
	w.runVerb(w.m, Recover, "")
	w.writeRow(w.m)
	w.nothingLost(w.m)
}

func bothPartners(w *world) {
	w.p.Crash()
	w.m.Crash()
	w.m = restartInstance(w.t, w.m)
	w.waitUntil("M and W", func() bool { return mirroringRow(w.m).WitnessStateDesc == "CONNECTED" })
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	w.m.Crash()
	w.p = restartInstance(w.t, w.p)
	w.untilServes(w.p)
	w.writeRow(w.p)
	w.nothingLost(w.p)
}

func principalAndWitness(w *world) {
	w.w.Crash()
	w.p.Crash()
	w.untilIs(w.m, "mirror DISCONNECTED")
	w.expectStable("no failover", func() bool { return !isWritable(w.m) })
	w.expectError(w.m, ForceService, 1431)
	w.p = restartInstance(w.t, w.p)
	w.untilServes(w.p)
	w.nothingLost(w.p)
}

func newPrincipalLost(w *world) {
	w.p.Crash()
	w.untilServes(w.m)
	w.writeRow(w.m)
	w.m.Crash()
	w.p = restartInstance(w.t, w.p)
	w.waitUntil("A knows that B owns the role", func() bool { return mirroringRow(w.p).RoleSequence == 2 })
	w.expectStable("A does not serve", func() bool { return !isWritable(w.p) })
	w.m = restartInstance(w.t, w.m)
	w.untilServes(w.m)
	w.untilIs(w.p, "mirror SYNCHRONIZED")
	w.nothingLost(w.m)
}

func principalHangs(w *world) {
	stop := w.startLoad(w.p, w.m)
	w.p.Knobs().Hang(true)
	w.waitUntil("M serves", func() bool { return isWritable(w.m) })
	if err := w.tryWrite(w.m, testLimit); err != nil {
		w.t.Fatal(err)
	}
	w.p.Knobs().Hang(false)
	w.untilIs(w.p, "mirror SYNCHRONIZED")
	stop()
	w.nothingLost(w.m)
}

func logDriveFails(w *world) {
	w.p.Knobs().Disk(testDB, Disk{LogBad: true})
	if err := w.tryWrite(w.p, testLimit); err == nil {
		w.t.Fatal("a commit without a log drive")
	}
	w.untilServes(w.m)
	w.writeRow(w.m)
	w.nothingLost(w.m)
	w.p = restartInstance(w.t, w.p)
	w.untilIs(w.p, "mirror SYNCHRONIZED")
}

func dataDriveFails(w *world) {
	w.p.Knobs().Disk(testDB, Disk{DataBad: true})
	if _, err := w.p.Select(testDB, "t"); err == nil {
		w.t.Fatal("a read from a bad drive")
	}
	w.expectStable("not detected", func() bool {
		return roleAndState(w.p) == "principal SYNCHRONIZED" && roleAndState(w.m) == "mirror SYNCHRONIZED"
	})
}

// clientsCutOff cannot cut anything here, because clients call the instance directly. It shows that session state
// depends only on the endpoint, and does not change without clients.
func clientsCutOff(w *world) {
	w.expectStable("not detected", func() bool {
		return roleAndState(w.p) == "principal SYNCHRONIZED" && roleAndState(w.m) == "mirror SYNCHRONIZED"
	})
}

func oneOfTwo(w *world) {
	const second = "cps"
	check(w.t, w.p.CreateDatabase(second))
	for _, v := range []struct {
		on       *Instance
		verb     Verb
		argument string
	}{
		{w.m, SetPartner, w.p.EndpointAddress()}, {w.p, SetPartner, w.m.EndpointAddress()}, {w.p, Timeout, "5"},
	} {
		check(w.t, v.on.AlterMirroring(w.t.Context(), second, v.verb, v.argument))
	}
	w.p.Knobs().Disk(testDB, Disk{LogBad: true})
	_ = w.tryWrite(w.p, testLimit)
	w.untilServes(w.m)
	w.expectStable("the other database does not move", func() bool {
		return w.p.Access(second, true) == nil && w.m.Access(second, true) != nil
	})
}

func redoFails(w *world) {
	w.m.Knobs().FailRedo(testDB, true)
	w.writeRow(w.p)
	w.untilIs(w.p, "principal SUSPENDED")
	w.untilIs(w.m, "mirror SUSPENDED")
	w.writeRow(w.p)
	w.m.Knobs().FailRedo(testDB, false)
	w.m = restartInstance(w.t, w.m)
	w.waitUntil("still suspended", func() bool { return mirroringRow(w.p).WitnessStateDesc == "CONNECTED" })
	w.untilIs(w.m, "mirror SUSPENDED")
	w.waitUntil("resumed", func() bool { return w.p.AlterMirroring(w.t.Context(), testDB, Resume, "") == nil })
	w.awaitFullQuorum()
	w.nothingLost(w.p)
}

// sharedWitness checks row 1 for the first pair while a second one has the same witness; then row 10 for one of them.
func sharedWitness(w *world) {
	other := startMirrored(w.t, false)
	other.w = w.w
	other.runVerb(other.p, SetWitness, "TCP://"+w.w.EndpointAddress())
	other.awaitFullQuorum()
	w.w.Crash()
	for _, pair := range []*world{w, other} {
		pair.waitUntil("witness gone", func() bool { return mirroringRow(pair.p).WitnessStateDesc == "DISCONNECTED" })
		pair.awaitSynchronized()
		pair.writeRow(pair.p)
	}
	w.m.Crash()
	w.untilError(w.p, 955)
	other.p.Crash()
	other.expectStable("no failover", func() bool { return !isWritable(other.m) })
}
