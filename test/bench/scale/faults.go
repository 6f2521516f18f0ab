//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
)

// measureEvent runs an event, and prints the agents' counters and the time since the instant that the event
// returns.
func (b *bench) measureEvent(what string, happens func() (time.Time, error)) error {
	before, err := b.workers.readState(nil)
	if err != nil {
		return err
	}
	begun, err := happens()
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	took := time.Since(begun)
	if what != settling {
		b.table += fmt.Sprintf("| %s | %.1f s |\n", what, took.Seconds())
	}
	time.Sleep(leaseDuration) // missed renewals only show when leases expire
	after, err := b.workers.readState(nil)
	if err != nil {
		return err
	}
	nodes, err := readUsage(slices.DeleteFunc(slices.Clone(b.fleet.Nodes), (*lab.Node).Ended))
	fmt.Printf("%s %.1f s\n  %s; the nodes have %s\n", what, took.Seconds(), after.formatSince(before),
		formatMemory(nodes))
	return err
}

// pollIntervalPerHost scales the poll interval with the fleet. A poll takes a twentieth of it.
const pollIntervalPerHost = 40 * time.Microsecond

// waitForCount waits until count reaches want.
func (b *bench) waitForCount(ctx context.Context, who hostSet, want int, count func(state) int) error {
	for begun := time.Now(); ; {
		s, err := b.workers.readState(who)
		switch {
		case err != nil || count(s) >= want:
			return err
		case time.Since(begun) > b.timeout:
			return fmt.Errorf("%d of %d after %v", count(s), want, b.timeout)
		}
		if err := clock.Sleep(ctx, max(100*time.Millisecond, time.Duration(len(b.hosts))*pollIntervalPerHost)); err != nil {
			return err
		}
	}
}

// startHosts starts pace agents per second (0: all at once), and waits until every pair is armed and has a lease.
func (b *bench) startHosts(ctx context.Context, what string, who hostSet, pace int) error {
	what = fmt.Sprintf("%s (%d hosts); every pair is armed and leased after", what, who.size())
	return b.measureEvent(what, func() (time.Time, error) {
		begun := time.Now()
		err := b.workers.forEach(func(n int, c worker) error {
			share := float64(pace*len(who[n])) / float64(who.size())
			return c.Call("Worker.Start", StartRequest{Indexes: who[n], Pace: share}, nil)
		})
		if err != nil {
			return begun, err
		}
		return begun, b.waitForCount(ctx, nil, len(b.hosts)/2, func(s state) int { return s.leased })
	})
}

// loss is a set of hosts that fail together.
type loss struct {
	what string
	// victim maps a primary's index to the host of that pair that fails; negative: none.
	victim func(primary int) int
	leader leaderCrash
}

// leaderCrash describes whether and when the leader is killed.
type leaderCrash struct {
	happens bool
	after   time.Duration
	lasts   bool // down until the event is over; otherwise restarted as by systemd
}

// halfOfThePrimaries fails one half with the leader, and the other half without.
func halfOfThePrimaries(kill bool) loss {
	whilePromoting := leaderCrash{happens: kill, after: leaseDuration + 200*time.Millisecond}
	return loss{what: "half of the primaries lost", leader: whilePromoting, victim: func(primary int) int {
		if primary%4 < 2 == kill {
			return -1
		}
		return primary
	}}
}

// siteLoss fails one host of each pair, alternating two primaries and two mirrors, and optionally the leader.
func siteLoss(kill bool) loss {
	const what = "half of the primaries lost, and the mirrors of the others"
	return loss{what: what, leader: leaderCrash{happens: kill, lasts: true}, victim: func(primary int) int {
		return primary ^ (primary >> 2 & 1)
	}}
}

// failHosts fails hosts, waits until their partners commit without them, and restarts them.
func (b *bench) failHosts(ctx context.Context, l loss) error {
	if err := b.waitSettled(ctx); err != nil {
		return err
	}
	seen, err := b.workers.readStatuses()
	if err != nil {
		return err
	}
	lost := make(hostSet, len(seen))
	for n, s := range seen {
		for _, primary := range s.Primaries {
			if index := l.victim(primary); index >= 0 {
				lost[n] = append(lost[n], index)
			}
		}
	}
	survivors := lost.partners()
	var ends time.Time // the leases, at the latest
	err = b.withLeaderCrash(ctx, l.leader, func(also string) error {
		what := fmt.Sprintf("%s (%d pairs)%s; from the leases' end, all commit again after", l.what,
			lost.size()*b.instances, also)
		return b.measureEvent(what, func() (time.Time, error) {
			ends = time.Now().Add(leaseDuration)
			if err := b.workers.callAll("Worker.Lose", lost); err != nil {
				return ends, err
			}
			return ends, b.waitForCount(ctx, survivors, survivors.size(), func(s state) int { return s.alone })
		})
	})
	if err == nil {
		err = b.printLastDecision(ctx, ends)
	}
	if err := errors.Join(err, b.stopHosts(lost)); err != nil {
		return err
	}
	return b.startHosts(ctx, "they come back at once", lost, 0)
}

// printLastDecision prints how long after an instant the witness recorded the last promotion.
func (b *bench) printLastDecision(ctx context.Context, since time.Time) error {
	leader, err := b.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	conn, err := leader.Connect()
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
func (b *bench) restartAllHosts(ctx context.Context, kill bool) error {
	if err := errors.Join(b.stopHosts(b.allHosts()), b.collectGarbage(ctx)); err != nil {
		return err
	}
	midway := leaderCrash{happens: kill, after: time.Duration(len(b.hosts)) * time.Millisecond}
	return b.withLeaderCrash(ctx, midway, func(also string) error {
		return b.startHosts(ctx, "all hosts are back at once"+also, b.allHosts(), 0)
	})
}

// withLeaderCrash runs an event, during which it may kill and restart the leader.
func (b *bench) withLeaderCrash(ctx context.Context, d leaderCrash, happens func(also string) error) error {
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
