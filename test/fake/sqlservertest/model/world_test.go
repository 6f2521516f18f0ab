package model

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// Time in these tests: a ping every 20 ms, and a second of PARTNER TIMEOUT takes 60 ms. With the minimum timeout
// of 5, an unresponsive partner is lost after 320 ms.
const (
	testPing        = 20 * time.Millisecond
	testSecond      = 60 * time.Millisecond
	testLinkTimeout = 5*testSecond + testPing
	testLimit       = 20 * time.Second
)

// world is two partners and a witness, with one mirrored database, and what was acknowledged to its clients.
type world struct {
	t       *testing.T
	p, m, w *Instance
	acked   []string
	written int
}

const testDB = "rtc"

func startInstance(t *testing.T, name, role string) *Instance {
	t.Helper()
	return reopen(t, Options{Name: name, Dir: t.TempDir(), Endpoint: testenv.AddressFor(t), EndpointRole: role})
}

func reopen(t *testing.T, o Options) *Instance {
	t.Helper()
	need.Time(t) // the fake runs in real time
	o.Ping, o.Second = testPing, testSecond
	i, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(i.Crash)
	return i
}

// restartInstance starts a crashed instance on its directory and port.
func restartInstance(t *testing.T, i *Instance) *Instance {
	t.Helper()
	i.Crash()
	o := i.options
	o.Endpoint = i.bound
	return reopen(t, o)
}

// startMirrored creates a synchronized pair, with a witness or without.
func startMirrored(t *testing.T, witness bool) *world {
	t.Helper()
	w := &world{t: t}
	w.waitUntil("the partner is set", func() bool {
		// Each attempt has new instances: a mirror that has accepted an invitation too late refuses the next.
		w.p, w.m, w.acked, w.written = startInstance(t, "P", "PARTNER"), startInstance(t, "M", "PARTNER"), nil, 0
		check(t, w.p.CreateDatabase(testDB))
		check(t, w.p.CreateTable(t.Context(), testDB, "t"))
		w.writeRow(w.p)
		w.runVerb(w.m, SetPartner, "TCP://"+w.p.EndpointAddress())
		err := w.p.AlterMirroring(t.Context(), testDB, SetPartner, "TCP://"+w.m.EndpointAddress())
		var e *Error
		if err != nil && (!errors.As(err, &e) || e.Number != 1418) { // the connection timed out on a busy machine
			t.Fatal(err)
		}
		return err == nil
	})
	w.runVerb(w.p, Timeout, "5")
	w.awaitSynchronized()
	if witness {
		w.w = startInstance(t, "W", "WITNESS")
		w.waitUntil("the witness is set", func() bool {
			err := w.p.AlterMirroring(t.Context(), testDB, SetWitness, "TCP://"+w.w.EndpointAddress())
			var e *Error
			if err != nil && (!errors.As(err, &e) || e.Number != 1426) { // not interconnected during a machine pause
				t.Fatal(err)
			}
			return err == nil
		})
		w.awaitFullQuorum()
	}
	w.writeRow(w.p)
	return w
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (w *world) runVerb(i *Instance, v Verb, argument string) {
	w.t.Helper()
	if err := i.AlterMirroring(w.t.Context(), testDB, v, argument); err != nil {
		w.t.Fatalf("%s on %s: %v", v, i.Name(), err)
	}
}

// failover runs a manual failover. It retries if a machine pause longer than the partner timeout interrupts it.
func (w *world) failover(from, to *Instance) {
	w.t.Helper()
	passing := []int32{1404, 1421, 1422, 1447, 1470} // busy, broken off, catching up, partner away, done after all
	w.waitUntil(to.Name()+" takes over by hand", func() bool {
		err := from.AlterMirroring(w.t.Context(), testDB, Failover, "")
		var e *Error
		if err != nil && (!errors.As(err, &e) || !slices.Contains(passing, e.Number)) {
			w.t.Fatalf("%s on %s: %v", Failover, from.Name(), err)
		}
		return mirroringRow(to).Role == rolePrincipal
	})
}

// mirroringRow returns the row of sys.database_mirroring on an instance.
func mirroringRow(i *Instance) Mirroring {
	for _, r := range i.Mirroring() {
		if r.Database == testDB {
			return r
		}
	}
	return Mirroring{}
}

// roleAndState returns a text such as "principal SYNCHRONIZED"; "" for a stopped instance.
func roleAndState(i *Instance) string {
	r := mirroringRow(i)
	if r.GUID == "" {
		return ""
	}
	return map[int8]string{1: "principal ", 2: "mirror "}[r.Role] + r.Desc
}

func (w *world) waitUntil(what string, condition func() bool) {
	w.t.Helper()
	begun := time.Now()
	for !condition() {
		if time.Since(begun) > testLimit {
			w.t.Fatalf("timed out: %s; P %+v access %v; M %+v access %v",
				what, mirroringRow(w.p), w.p.Access(testDB, true), mirroringRow(w.m),
				w.m.Access(testDB, true))
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func (w *world) untilIs(i *Instance, want string) {
	w.t.Helper()
	w.waitUntil(i.Name()+" is "+want, func() bool { return roleAndState(i) == want })
}

// awaitSynchronized waits for P as principal and M as mirror, synchronized.
func (w *world) awaitSynchronized() {
	w.t.Helper()
	w.untilIs(w.p, "principal SYNCHRONIZED")
	w.untilIs(w.m, "mirror SYNCHRONIZED")
}

// awaitFullQuorum waits until there is full quorum and the mirror knows it.
func (w *world) awaitFullQuorum() {
	w.t.Helper()
	w.awaitSynchronized()
	w.waitUntil("full quorum", func() bool {
		witnessed := false
		w.m.runInLoop(func() { witnessed = w.m.findSession(testDB).witnessed })
		return witnessed && mirroringRow(w.p).WitnessStateDesc == "CONNECTED" && mirroringRow(w.m).WitnessStateDesc == "CONNECTED"
	})
}

// writeRow commits a row and notes it as acknowledged.
func (w *world) writeRow(i *Instance) {
	w.t.Helper()
	if err := w.tryWrite(i, testLimit); err != nil {
		w.t.Fatalf("a commit on %s: %v", i.Name(), err)
	}
}

// tryWrite commits a row, and notes it if it is acknowledged in time.
func (w *world) tryWrite(i *Instance, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), limit)
	defer cancel()
	w.written++
	value := fmt.Sprintf("row %d", w.written)
	err := i.Commit(ctx, testDB, []Row{{"t", value}})
	if err == nil {
		w.acked = append(w.acked, value)
	}
	return err
}

// isWritable reports whether an instance lets clients write.
func isWritable(i *Instance) bool { return i.Access(testDB, true) == nil }

func errorNumber(err *Error) int32 {
	if err == nil {
		return 0
	}
	return err.Number
}

func (w *world) untilServes(i *Instance) {
	w.t.Helper()
	w.waitUntil(i.Name()+" serves", func() bool { return isWritable(i) })
}

// untilError waits until an instance refuses clients with an error.
func (w *world) untilError(i *Instance, want int32) {
	w.t.Helper()
	w.waitUntil(fmt.Sprintf("%s gives %d", i.Name(), want), func() bool { return errorNumber(i.Access(testDB, true)) == want })
}

// expectStable checks that a condition holds for longer than every timeout.
func (w *world) expectStable(what string, condition func() bool) {
	w.t.Helper()
	for begun := time.Now(); time.Since(begun) < 2*testLinkTimeout; time.Sleep(5 * time.Millisecond) {
		if !condition() {
			w.t.Fatalf("no longer true: %s; P %s %v, M %s %v",
				what, roleAndState(w.p), w.p.Access(testDB, true), roleAndState(w.m),
				w.m.Access(testDB, true))
		}
	}
}

// lostRows returns the acknowledged rows that an instance does not have.
func (w *world) lostRows(i *Instance) []string {
	w.t.Helper()
	values, err := i.Select(testDB, "t")
	check(w.t, err)
	var lost []string
	for _, value := range w.acked {
		if !slices.Contains(values, value) {
			lost = append(lost, value)
		}
	}
	return lost
}

// nothingLost checks that an instance has every acknowledged row.
func (w *world) nothingLost(i *Instance) {
	w.t.Helper()
	if lost := w.lostRows(i); len(lost) > 0 {
		w.t.Fatalf("acknowledged rows are missing on %s: %v", i.Name(), lost)
	}
}

// cutLink cuts or restores the link between two instances, in both directions.
func cutLink(a, b *Instance, yes bool) {
	a.Knobs().Cut(b.EndpointAddress(), yes, yes)
	b.Knobs().Cut(a.EndpointAddress(), yes, yes)
}

// startLoad writes to the current principal until stopped, and records the acknowledged rows.
func (w *world) startLoad(of ...*Instance) (stop func()) {
	end, done := make(chan struct{}), sync.WaitGroup{}
	results := make([][]string, len(of))
	for n, i := range of {
		done.Go(func() {
			for k := 0; ; k++ {
				select {
				case <-end:
					return
				default:
				}
				value := fmt.Sprintf("load %d %d", n, k)
				ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
				if i.Commit(ctx, testDB, []Row{{"t", value}}) == nil {
					results[n] = append(results[n], value)
				}
				time.Sleep(time.Millisecond)
				cancel()
			}
		})
	}
	return func() {
		close(end)
		done.Wait()
		w.acked = append(w.acked, slices.Concat(results...)...)
	}
}

// expectError checks that a command fails with an error.
func (w *world) expectError(i *Instance, v Verb, want int32) {
	w.t.Helper()
	err := i.AlterMirroring(w.t.Context(), testDB, v, "")
	var e *Error
	if !errors.As(err, &e) || e.Number != want {
		w.t.Fatalf("%s on %s: got %v, want %d", v, i.Name(), err, want)
	}
}
