package routing

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

// bench is a checker of a fake primary with one unlogged table.
type bench struct {
	*localDataChecker
	t *testing.T

	now     lease.Instant
	created bool // the table exists
	filled  bool
	err     error
	queries []engine.LocalDataQuery
	events  []lease.Event
}

func (b *bench) ListLocalData(_ context.Context, q engine.LocalDataQuery) (found engine.LocalData, _ error) {
	b.queries = append(b.queries, q)
	found.HasUnlogged = b.created
	if b.filled && !q.IsDisposable("shop.public.cart") {
		found.Tables = []string{"shop.public.cart"}
	}
	return found, b.err
}

func withBench(t *testing.T, test func(*bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{t: t}
		b.localDataChecker = newLocalDataChecker(localDataOptions{
			Engine: fakeEngine{LocalDataLister: b}, Clock: func() lease.Instant { return b.now }, Log: slog.New(slog.DiscardHandler),
			Post: func(e lease.Event) { b.events = append(b.events, e) }, OnChange: func() {},
		})
		defer b.Close()
		test(b)
	})
}

type fakeEngine struct {
	engine.Engine
	engine.LocalDataLister
}

func (b *bench) updateAfter(d time.Duration, order lease.LocalDataOrder) {
	b.now = b.now.Add(d)
	b.follow(b.t.Context(), subject{LocalDataOrder: order}, true, "db2:5432", b.now)
	synctest.Wait()
}

func (b *bench) wantEvents(passed ...bool) {
	b.t.Helper()
	var want []lease.Event
	for _, p := range passed {
		want = append(want, lease.LocalDataChecked{Check: "p1", Passed: p})
	}
	if !slices.Equal(b.events, want) {
		b.t.Errorf("events %v, want %v", b.events, want)
	}
}

func TestPeriodicLook(t *testing.T) {
	withBench(t, func(b *bench) {
		b.updateAfter(0, lease.LocalDataOrder{})
		b.filled = true
		b.updateAfter(lookInterval-1, lease.LocalDataOrder{})
		if !b.Result().IsEmpty() {
			b.t.Error("it looked again too early")
		}
		b.updateAfter(1, lease.LocalDataOrder{})
		if b.Result().IsEmpty() {
			b.t.Error("it did not look again")
		}
		b.updateAfter(0, lease.LocalDataOrder{DisposableTables: "shop.*"})
		if got := b.Result(); !got.IsEmpty() || got.DisposableTables != "shop.*" {
			b.t.Errorf("result %+v after a change of the policy", got)
		}
		b.wantEvents()
	})
}

func TestCheckLooksAgainAndIsAnsweredOnce(t *testing.T) {
	withBench(t, func(b *bench) {
		b.updateAfter(0, lease.LocalDataOrder{})
		b.filled = true
		b.updateAfter(0, lease.LocalDataOrder{Check: "p1"})
		b.filled = false
		b.updateAfter(time.Minute, lease.LocalDataOrder{Check: "p1", DisposableTables: "*"})
		b.wantEvents(false)
		if got := b.Result(); got.IsEmpty() || got.Check != "p1" || b.queries[1].Mirror == "" {
			b.t.Errorf("result %+v of queries %+v", got, b.queries)
		}
	})
}

func TestFailedLookDoesNotPass(t *testing.T) {
	withBench(t, func(b *bench) {
		b.err = errors.New("too many connections")
		b.updateAfter(0, lease.LocalDataOrder{Check: "p1"})
		b.wantEvents(false)
	})
}

func TestHandoverAlwaysLooksAtAnEmptyTableAgain(t *testing.T) {
	withBench(t, func(b *bench) {
		b.created = true
		b.updateAfter(0, lease.LocalDataOrder{Check: "p1"})
		b.filled = true
		if b.Confirm(b.t.Context(), engine.Peer{Switchover: true}) == nil {
			b.t.Error("the first row was missed")
		}
		b.wantEvents(true, false)
	})
}

func TestSlowHandoverLooksAgain(t *testing.T) {
	withBench(t, func(b *bench) {
		b.updateAfter(0, lease.LocalDataOrder{Check: "p1"})
		b.filled = true
		peer := engine.Peer{Switchover: true}
		if err := b.Confirm(b.t.Context(), peer); err != nil {
			b.t.Errorf("a recent check was repeated: %v", err)
		}
		b.now = b.now.Add(maxResultAge)
		if b.Confirm(b.t.Context(), peer) == nil || b.Result().IsEmpty() {
			b.t.Errorf("the rows of the meantime were missed: %+v", b.Result())
		}
		b.wantEvents(true, false)
	})
}
