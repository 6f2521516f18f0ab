package leader_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestCreate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newArmedPair(t)
		ctx := t.Context()
		if r, err := o.Create(ctx, pairSpec("sales", "b", "a")); err != nil || r.Created {
			t.Errorf("create again with the hosts swapped: created %v, %v", r.Created, err)
		}
		_, err := o.Create(ctx, pairSpec("sales", "a", "c"))
		wantRefusal(t, err, pair.ReasonNameTaken)
		other := pairSpec("sales", "a", "b")
		other.Policy, _ = pair.ProfilePolicy("fast")
		_, err = o.Create(ctx, other)
		wantRefusal(t, err, pair.ReasonNameTaken)
		_, err = o.Create(ctx, pairSpec("crm", "b", "c"))
		wantRefusal(t, err, pair.ReasonHostConflict)
		_, err = o.Create(ctx, pairSpec("-crm", "c", "d"))
		wantRefusal(t, err, pair.ReasonBadSpec)

		// Of two concurrent requests for the same name or instance, one succeeds.
		c.log.set(func() { c.log.delay = time.Second })
		results := make(chan error, 3)
		for _, s := range []pair.Create{pairSpec("crm", "c", "d"), pairSpec("crm", "c", "d"), pairSpec("erp", "d", "e")} {
			go func() {
				_, err := o.Create(ctx, s)
				results <- err
			}()
			synctest.Wait()
		}
		var reasons []pair.Reason
		for range 3 {
			var refusal *pair.Refusal
			if err := <-results; errors.As(err, &refusal) {
				reasons = append(reasons, refusal.Reason)
			} else if err != nil {
				t.Errorf("create: %v", err)
			}
		}
		slices.Sort(reasons)
		if want := []pair.Reason{pair.ReasonChangeUndecided, pair.ReasonHostConflict}; !slices.Equal(reasons, want) {
			t.Errorf("refused: %v, want %v", reasons, want)
		}
	})
}

func TestAsk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, a, b := newArmedPair(t)
		ctx := t.Context()
		r := c.readPair(o, "sales").Record
		ask := func(revision protocol.Revision, epoch protocol.Epoch, adminRequest pair.AdminRequest) error {
			_, err := o.Ask(ctx, leader.AdminRequest{Pair: "sales", Revision: revision, Epoch: epoch, Request: adminRequest})
			return err
		}
		pause := pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual, Pause: pair.Pause{By: "me"}}}
		wantRefusal(t, ask(r.Revision+1, 0, pause), pair.ReasonStaleRevision)
		wantRefusal(t, ask(0, r.Epoch+1, pause), pair.ReasonStaleEpoch)
		if _, err := o.Ask(ctx, leader.AdminRequest{Pair: "nosuch", Request: pause}); !errors.Is(err, leader.ErrUnknownPair) {
			t.Errorf("unknown pair: %v", err)
		}
		reply, err := o.Ask(ctx, leader.AdminRequest{Pair: string(r.ID), Revision: r.Revision, Epoch: r.Epoch, Request: pause})
		if got := reply.Live.Record; err != nil || got.Mode != pair.ModeManual || got.Right != pair.RightSole {
			t.Errorf("pause: %v, %v %v", err, got.Mode, got.Right)
		}
		reply, err = o.Ask(ctx, leader.AdminRequest{Pair: "sales", Request: pair.SwitchoverRequest{By: "me"}})
		if err != nil || reply.Procedure == "" || reply.Live.Record.Procedure.Started == 0 {
			t.Fatalf("switchover: %+v, %v", reply, err)
		}
		wantRefusal(t, ask(0, 0, pair.SwitchoverRequest{}), pair.ReasonProcedureUnderWay)
		runAndSettle(func() {
			a.sendHeartbeat(func(r *pair.Report) { r.Released, r.ReleasedEverything, r.AskLease = 1, true, false })
		})
		runAndSettle(func() { b.sendHeartbeat(nil) })
		runAndSettle(func() { b.sendHeartbeat(nil) })
		runAndSettle(func() { b.sendHeartbeat(func(r *pair.Report) { r.AskLease = true }) })
		if lease, why := b.lastLease(); lease == 0 {
			t.Errorf("new primary got no lease: %s", why)
		}
		runAndSettle(func() { b.sendHeartbeat(func(r *pair.Report) { r.Serving = true }) })
		got := c.readPair(o, "sales").Record
		if got.Primary != "b" || got.Last == nil || !got.Last.Done || got.Last.Procedure.ID != reply.Procedure {
			t.Errorf("after the switchover: primary %s, last %+v", got.Primary, got.Last)
		}
	})
}

// TestAskGivenUp: a request that is canceled before it is handled never takes effect.
func TestAskGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newArmedPair(t)
		c.log.set(func() { c.log.held = true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := o.Ask(ctx, leader.AdminRequest{Pair: "sales", Request: pair.RemoveRequest{HostOff: "a"}})
		wantRefusal(t, err, leader.ReasonGivenUp)
		runAndSettle(func() { c.log.set(func() { c.log.held = false }) })
		if r := c.readPair(o, "sales").Record; r.Procedure != nil || r.Stage != pair.StageReady {
			t.Errorf("the pair is being removed: %+v", r)
		}
	})
}

func TestAskWhenTheTermEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newArmedPair(t)
		c.log.set(func() { c.log.held = true })
		errs := make(chan error, 2)
		go func() {
			_, err := o.Ask(t.Context(), leader.AdminRequest{Pair: "sales", Request: pair.RemoveRequest{}})
			errs <- err
		}()
		synctest.Wait()
		c.endTerm()
		if err := <-errs; !errors.Is(err, leader.ErrNotLeading) {
			t.Errorf("unhandled request: %v, want %v", err, leader.ErrNotLeading)
		}
		c.log.set(func() { c.log.held, c.log.delay = false, time.Hour })
		o = c.startTerm()
		go func() {
			_, err := o.Create(t.Context(), pairSpec("crm", "c", "d"))
			errs <- err
		}()
		runAndSettle(func() {})
		c.endTerm()
		if err := <-errs; !errors.Is(err, leader.ErrOutcomeUnknown) {
			t.Errorf("proposal on its way: %v, want %v", err, leader.ErrOutcomeUnknown)
		}
		if _, err := o.ReadPairs(t.Context(), ""); !errors.Is(err, leader.ErrNotLeading) {
			t.Errorf("read in a term that has ended: %v", err)
		}
	})
}

func TestFencing(t *testing.T) {
	for _, tt := range []struct {
		name   string
		result error
		want   pair.FactKind
	}{
		{"succeeds", nil, pair.FactPromoted},
		{"fails", errors.New("power strip does not answer"), pair.FactProcedureFailed},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, o, a, b := newArmedPair(t)
				var fenced []pair.HostID
				c.fence = func(_ context.Context, h pair.HostID, p pair.Procedure) error {
					fenced = append(fenced, h)
					return tt.result
				}
				runAndSettle(func() {
					a.sendHeartbeat(func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, r.Revision })
				})
				time.Sleep(4 * time.Second) // a stops reporting while its right is sole
				runAndSettle(func() { b.sendHeartbeat(nil) })
				_, err := o.Ask(t.Context(), leader.AdminRequest{
					Pair: "sales", Epoch: 1, Request: pair.ForcedFailoverRequest{AcceptLoss: true, By: "me"},
				})
				if err != nil {
					t.Fatal(err)
				}
				for range 100 {
					b.sendHeartbeat(nil)
					time.Sleep(100 * time.Millisecond)
				}
				if !c.hasEvent(tt.want) || len(fenced) != 1 || fenced[0] != "a" {
					t.Errorf("fenced %v, events %v; want %s", fenced, c.eventKinds(), tt.want)
				}
			})
		})
	}
}

// TestInstanceChosen: an operator names only the hosts, and gets the instances that have no pair.
func TestInstanceChosen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLeader(t)
		o := c.startTerm()
		c.createPair(o)
		a := c.newAgent(o, "a", "id-a", "1")
		say := func(names ...string) {
			a.sequence++
			hb := leader.Heartbeat{Sequence: a.sequence}
			for _, name := range names {
				hb.Reports = append(hb.Reports, leader.Report{State: pair.Report{Member: pair.Member{Host: "a", Instance: name}}})
			}
			runAndSettle(func() { a.session.Heartbeat(hb) })
		}
		unnamed := func(name string) pair.Create {
			s := pairSpec(name, "a", pair.HostID("with-"+name))
			s.Members[0].Instance, s.Members[1].Instance = "", ""
			return s
		}
		say("db", "hr", "crm")
		_, err := o.Create(t.Context(), unnamed("pay"))
		wantRefusal(t, err, pair.ReasonBadSpec)
		if !strings.Contains(err.Error(), "crm, hr") {
			t.Errorf("the error does not list the choices: %v", err)
		}
		say("db", "hr", "main")
		if r, err := o.Create(t.Context(), unnamed("crm")); err != nil || r.Live.Record.Members[0].Instance != "main" {
			t.Errorf("not main: %+v, %v", r.Live.Record.Members, err)
		}
		say("db", "hr", "main")
		for range 2 { // the request may be repeated
			r, err := o.Create(t.Context(), unnamed("pay"))
			if err != nil {
				t.Fatal(err)
			}
			if m := r.Live.Record.Members; m[0].Instance != "hr" || m[1].Instance != "main" {
				t.Errorf("chose %+v", m)
			}
		}
	})
}

// TestInstanceOfOnePair: concurrent changes cannot assign an instance to two pairs, and a refused change reserves
// no instance.
func TestInstanceOfOnePair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, o, _, _ := newArmedPair(t)
		ctx := t.Context()
		replace := pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}}}
		_, err := o.Ask(ctx, leader.AdminRequest{Pair: "sales", Request: replace})
		wantRefusal(t, err, pair.ReasonRightSole)
		_, err = o.Ask(ctx, leader.AdminRequest{Pair: "sales", Revision: 99, Request: replace})
		wantRefusal(t, err, pair.ReasonStaleRevision)
		_, err = o.Ask(ctx, leader.AdminRequest{Pair: "sales", Request: pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}}})
		if err != nil {
			t.Fatal(err)
		}
		c.log.set(func() { c.log.delay = time.Second })
		done := make(chan error)
		go func() {
			_, err := o.Ask(ctx, leader.AdminRequest{Pair: "sales", Request: replace})
			done <- err
		}()
		time.Sleep(100 * time.Millisecond)
		_, err = o.Create(ctx, pairSpec("crm", "c", "d"))
		wantRefusal(t, err, pair.ReasonHostConflict)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if _, err := o.Create(ctx, pairSpec("crm", "b", "d")); err != nil {
			t.Errorf("the former mirror's instance is not free: %v", err)
		}
	})
}
