package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// report says what the agents have counted during something, and how long it took from the instant that it returns.
func (b *bench) report(what string, happens func() (time.Time, error)) error {
	before, err := b.crowds.state(nil)
	if err != nil {
		return err
	}
	begun, err := happens()
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	took := time.Since(begun)
	time.Sleep(lease) // what has been missed shows when leases end
	after, err := b.crowds.state(nil)
	if err != nil {
		return err
	}
	nodes, err := used(slices.DeleteFunc(slices.Clone(b.fleet.Nodes), (*fleet.Node).Ended))
	fmt.Printf("%s %.1f s\n  %s; the nodes have %s\n", what, took.Seconds(), after.since(before), megabytes(nodes))
	return err
}

// pausePerHost is the pause between two looks at all hosts, for each of them: a look takes a twentieth of it.
const pausePerHost = 40 * time.Microsecond

// await waits until so many hosts are counted.
func (b *bench) await(ctx context.Context, who party, want int, count func(state) int) error {
	for begun := time.Now(); ; {
		s, err := b.crowds.state(who)
		switch {
		case err != nil || count(s) >= want:
			return err
		case time.Since(begun) > b.patience:
			return fmt.Errorf("%d of %d after %v", count(s), want, b.patience)
		}
		if err := clock.Sleep(ctx, max(100*time.Millisecond, time.Duration(len(b.guests))*pausePerHost)); err != nil {
			return err
		}
	}
}

// arrive starts agents, so many a second or all at once, and waits until every pair has a primary with a lease, and is
// armed.
func (b *bench) arrive(ctx context.Context, what string, who party, pace int) error {
	what = fmt.Sprintf("%s (%d hosts); every pair is armed and leased after", what, who.size())
	return b.report(what, func() (time.Time, error) {
		begun := time.Now()
		err := b.crowds.each(func(n int, c crowd) error {
			return c.Call("Crowd.Come", Arrival{Places: who[n], Pace: float64(pace*len(who[n])) / float64(who.size())}, nil)
		})
		if err != nil {
			return begun, err
		}
		return begun, b.await(ctx, nil, len(b.guests)/2, func(s state) int { return s.leased })
	})
}

// loss is some hosts that are lost at once.
type loss struct {
	what string
	// takes says which host of a pair goes, by the primary's place; negative: none.
	takes  func(primary int) int
	leader death
}

// death is the leader's; the zero value: it lives.
type death struct {
	happens bool
	after   time.Duration
	lasts   bool // until the rest is over; else it is started again as systemd does
}

// halfOfThePrimaries takes one half with the leader, and the other half without.
func halfOfThePrimaries(kill bool) loss {
	whilePromoting := death{happens: kill, after: lease + 200*time.Millisecond}
	return loss{what: "half of the primaries lost", leader: whilePromoting, takes: func(primary int) int {
		if primary%4 < 2 == kill {
			return -1
		}
		return primary
	}}
}

// site takes one host of each pair: in turn two primaries and two mirrors. The leader may stand there too.
func site(kill bool) loss {
	const what = "half of the primaries lost, and the mirrors of the others"
	return loss{what: what, leader: death{happens: kill, lasts: true}, takes: func(primary int) int {
		return primary ^ (primary >> 2 & 1)
	}}
}

// storm loses hosts, waits until their partners commit without them, and has them come back.
func (b *bench) storm(ctx context.Context, l loss) error {
	if err := b.settle(ctx); err != nil {
		return err
	}
	seen, err := b.crowds.see()
	if err != nil {
		return err
	}
	lost := make(party, len(seen))
	for n, s := range seen {
		for _, primary := range s.Primaries {
			if place := l.takes(primary); place >= 0 {
				lost[n] = append(lost[n], place)
			}
		}
	}
	heirs := lost.partners()
	var ends time.Time // the leases, at the latest
	err = b.meanwhile(ctx, l.leader, func(also string) error {
		what := fmt.Sprintf("%s (%d pairs)%s; from the leases' end, all commit again after", l.what,
			lost.size()*b.instances, also)
		return b.report(what, func() (time.Time, error) {
			ends = time.Now().Add(lease)
			if err := b.crowds.tell("Crowd.Lose", lost); err != nil {
				return ends, err
			}
			return ends, b.await(ctx, heirs, heirs.size(), func(s state) int { return s.alone })
		})
	})
	if err == nil {
		err = b.lastDecision(ctx, ends)
	}
	if err := errors.Join(err, b.leave(lost)); err != nil {
		return err
	}
	return b.arrive(ctx, "they come back at once", lost, 0)
}

// lastDecision says how long after an instant the last promotion was decided, by the witness's records.
func (b *bench) lastDecision(ctx context.Context, since time.Time) error {
	leader, err := b.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	conn, err := b.dial(leader)
	if err != nil {
		return err
	}
	defer conn.Close()
	all, err := witnessv1.NewAdminServiceClient(conn).ListPairs(ctx, &witnessv1.ListPairsRequest{Stale: true},
		grpc.MaxCallRecvMsgSize(math.MaxInt32))
	if err != nil {
		return fmt.Errorf("read when the pairs were promoted: %w", err)
	}
	last := time.Duration(math.MinInt64)
	for _, p := range all.GetPairs() {
		last = max(last, p.GetEpochChanged().AsTime().Sub(since))
	}
	fmt.Printf("  the last failover was decided after %.1f s\n", last.Seconds())
	return nil
}

// comeBack has everybody leave and come back at once, as after a site's loss of power.
func (b *bench) comeBack(ctx context.Context, kill bool) error {
	if err := errors.Join(b.leave(b.everybody()), b.sweep(ctx)); err != nil {
		return err
	}
	midway := death{happens: kill, after: time.Duration(len(b.guests)) * time.Millisecond}
	return b.meanwhile(ctx, midway, func(also string) error {
		return b.arrive(ctx, "all hosts are back at once"+also, b.everybody(), 0)
	})
}

// meanwhile may kill the leader while something happens, and starts it again.
func (b *bench) meanwhile(ctx context.Context, d death, happens func(also string) error) error {
	if !d.happens {
		return happens("")
	}
	leader, err := b.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	over, started := make(chan struct{}), make(chan error)
	time.AfterFunc(d.after, func() {
		leader.Kill()
		if time.Sleep(time.Second); d.lasts {
			<-over
		}
		started <- leader.Start()
	})
	err = happens(", and the leader is killed")
	close(over)
	return errors.Join(err, <-started)
}
