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

// measureEvent runs an event, and prints the agents' counters and the time since the instant that the event
// returns.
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
	time.Sleep(lease) // missed renewals only show when leases expire
	after, err := b.crowds.state(nil)
	if err != nil {
		return err
	}
	nodes, err := used(slices.DeleteFunc(slices.Clone(b.fleet.Nodes), (*fleet.Node).Ended))
	fmt.Printf("%s %.1f s\n  %s; the nodes have %s\n", what, took.Seconds(), after.since(before), megabytes(nodes))
	return err
}

// pollIntervalPerHost scales the poll interval with the fleet. A poll takes a twentieth of it.
const pausePerHost = 40 * time.Microsecond

// waitForCount waits until count reaches want.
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

// startHosts starts pace agents per second (0: all at once), and waits until every pair is armed and has a lease.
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
	// victim maps a primary's index to the host of that pair that fails; negative: none.
	takes  func(primary int) int
	leader death
}

// leaderCrash describes whether and when the leader is killed.
type death struct {
	happens bool
	after   time.Duration
	lasts   bool // down until the event is over; otherwise restarted as by systemd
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

// siteLoss fails one host of each pair, alternating two primaries and two mirrors, and optionally the leader.
func site(kill bool) loss {
	const what = "half of the primaries lost, and the mirrors of the others"
	return loss{what: what, leader: death{happens: kill, lasts: true}, takes: func(primary int) int {
		return primary ^ (primary >> 2 & 1)
	}}
}

// failHosts fails hosts, waits until their partners commit without them, and restarts them.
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

// printLastDecision prints how long after an instant the witness recorded the last promotion.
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

// restartAllHosts stops all hosts and starts them at once, as after a power outage.
func (b *bench) comeBack(ctx context.Context, kill bool) error {
	if err := errors.Join(b.leave(b.everybody()), b.sweep(ctx)); err != nil {
		return err
	}
	midway := death{happens: kill, after: time.Duration(len(b.guests)) * time.Millisecond}
	return b.meanwhile(ctx, midway, func(also string) error {
		return b.arrive(ctx, "all hosts are back at once"+also, b.everybody(), 0)
	})
}

// withLeaderCrash runs an event, during which it may kill and restart the leader.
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
