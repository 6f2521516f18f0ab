//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// That commits are held is not believed but seen. The server says that semi-synchronous replication is on as soon as it
// was told so, without any mirror. So the engine commits something itself: either that is seen to wait, or it was
// acknowledged and the server has counted it as confirmed by the mirror.

// proof is what the server had counted when commits were seen to be held. If one of the numbers has grown since, a
// commit was acknowledged alone: somebody killed its wait, or switched the holding off.
type proof struct {
	run   string
	alone counters
}

// counters are the server's, of commits that were acknowledged without the mirror.
type counters struct{ transactions, times uint64 }

// semiSync is what the server tells of the replication that holds commits.
type semiSync struct {
	clients   uint64 // who may confirm
	confirmed uint64 // commits
	alone     counters
}

func (s *session) semiSync(ctx context.Context) (semiSync, error) {
	rows, err := s.query(ctx, "show global status like 'Rpl_semi_sync_master%'")
	if err != nil {
		return semiSync{}, fmt.Errorf("ask how commits are held: %w", err)
	}
	number := func(name string) uint64 {
		for _, found := range rows {
			if strings.EqualFold(found["variable_name"], "Rpl_semi_sync_master_"+name) {
				n, _ := strconv.ParseUint(found["value"], 10, 64)
				return n
			}
		}
		return 0
	}
	return semiSync{
		clients: number("clients"), confirmed: number("yes_tx"),
		alone: counters{transactions: number("no_tx"), times: number("no_times")},
	}, nil
}

// schema is the agent's own database. What it writes there is replicated as everything is.
const schema = "witness_agent"

// Rows of the table for proofs: each use has its own, because a commit that waits keeps its row locked.
const (
	rowHeld   = 1
	rowReset  = 2
	rowHealth = 3
)

// touch commits a change of one row. prefix may set variables for the statement.
func (s *session) touch(ctx context.Context, id int, prefix string) error {
	return s.exec(ctx, prefix+"update "+schema+".proof set n = n + 1 where id = ?", id)
}

// HoldCommits makes the primary hold commits for the peer.
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	e.named(peer)
	return e.turn.Call(ctx, "hold commits", func(ctx context.Context) error {
		r, err := e.server()
		if err != nil {
			return err
		}
		if r == nil {
			return errors.New("the server does not run")
		}
		if err := e.govern(ctx, r); err != nil {
			return err
		}
		return e.hold(ctx, r, false)
	})
}

// holdPatience is how long a proof may take: a commit of the engine's own on a disk that has others to serve.
const holdPatience = 10 * time.Second

var errNotHeld = errors.New("a commit was neither seen to wait nor confirmed by the mirror")

// errLocked means that no commit can be tried now, because a backup or another session holds a lock.
var errLocked = errors.New("a backup or another session holds a lock that blocks commits")

// hold switches the holding on and returns when it was seen. With impatient, it does not wait for a lock.
func (e *Engine) hold(ctx context.Context, r *process.Run, impatient bool) error {
	e.afterRelease.stop(ctx)
	// First of all: whoever else may confirm commits, none is acknowledged by this host alone.
	if err := e.acting.do(ctx, "set global rpl_semi_sync_master_enabled = on"); err != nil {
		return err
	}
	if err := e.checkReceivers(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, holdPatience, errNotHeld)
	defer cancel()
	for {
		before, err := e.acting.semiSync(ctx)
		if err != nil {
			return err
		}
		done, earlier := e.probe.begin(ctx, e, r)
		held, err := e.seenHeld(ctx, r, before, done, impatient)
		if err != nil {
			return fmt.Errorf("see that commits are held: %w", err)
		}
		if held {
			e.prove(r, before)
			return nil
		}
		if !earlier { // One that came back just now was perhaps confirmed before the server was asked.
			return fmt.Errorf("see that commits are held: %w", errNotHeld)
		}
	}
}

// seenHeld watches a commit until it is seen to wait, or comes back; then it says whether the mirror has confirmed it.
func (e *Engine) seenHeld(
	ctx context.Context, r *process.Run, before semiSync, done <-chan error, impatient bool,
) (bool, error) {
	for {
		all, err := e.acting.sessions(ctx)
		if waits := slices.ContainsFunc(all, row.waits); err != nil || waits {
			return waits, err
		}
		if impatient && slices.ContainsFunc(all, func(s row) bool { return s.isOneOf(r, e.proving) && s.waitsForLock() }) {
			return false, errLocked
		}
		select {
		case err := <-done:
			if err != nil {
				return false, err
			}
			after, err := e.acting.semiSync(ctx)
			return after.confirmed > before.confirmed && after.alone == before.alone, err
		default:
		}
		if err := pause(ctx); err != nil {
			return false, err
		}
	}
}

func (e *Engine) prove(r *process.Run, seen semiSync) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.proof = proof{run: r.ID, alone: seen.alone}
}

// probe is the commit that is seen to wait, or is confirmed. One that waits goes on to wait until the mirror comes or
// commits are released: to kill it would make it final.
type probe struct{ underway atomic.Pointer[chan error] }

// confirmed notes that the mirror has everything that was acknowledged before, if the commit that came back was
// confirmed by it.
func (e *Engine) confirmed(ctx context.Context, r *process.Run) error {
	status, err := e.proving.semiSync(ctx)
	if err != nil {
		return err
	}
	e.mu.Lock()
	proved := e.proof
	e.mu.Unlock()
	if proved.run != "" && (proved.run != r.ID || proved.alone != status.alone) {
		return nil
	}
	found, err := e.proving.one(ctx, "select @@global.rpl_semi_sync_master_enabled as held")
	if err != nil || found["held"] != "1" {
		return err
	}
	return e.writeNote(func(n *note) { n.Alone = false })
}

const holdMark = "/* witness: are commits held */ "

// begin starts the commit, or returns an earlier one that waits still.
func (p *probe) begin(ctx context.Context, e *Engine, r *process.Run) (done chan error, earlier bool) {
	if last := p.underway.Load(); last != nil {
		return *last, true
	}
	done = make(chan error, 1)
	p.underway.Store(&done)
	if !e.background(ctx, r, func(ctx context.Context) {
		err := e.proving.touch(ctx, rowHeld, holdMark)
		if err == nil {
			err = e.confirmed(ctx, r)
		}
		p.underway.Store(nil)
		done <- err
	}) {
		p.underway.Store(nil)
		done <- errors.New("the engine is closed")
	}
	return done, false
}

// seenToWait says whether a commit waits for the mirror. It need not be the engine's own, which queues behind the
// first.
func (e *Engine) seenToWait(ctx context.Context) (bool, error) {
	all, err := e.acting.sessions(ctx)
	return slices.ContainsFunc(all, row.waits), err
}

// waits says of a session whether its commit waits for the mirror.
func (r row) waits() bool { return strings.HasPrefix(r["state"], waitingState) }

// lacksRoom says of a session whether it waits for room on a disk.
func (r row) lacksRoom() bool { return strings.Contains(r["state"], "free space") }

// errStranger says that somebody else could confirm commits in the mirror's place.
var errStranger = errors.New("another replica would confirm commits in the mirror's place")

// checkReceivers refuses to count on confirmations that may be another's: the server takes those of anybody who
// replicates semi-synchronously, also of one that has received nothing.
func (e *Engine) checkReceivers(ctx context.Context) error {
	found, err := e.acting.receivers(ctx, e.cfg.ReplicationUser)
	if err != nil {
		return err
	}
	status, err := e.acting.semiSync(ctx)
	if err != nil {
		return err
	}
	if why := found.strange(status.clients); why != "" {
		return fmt.Errorf("%w: %s", errStranger, why)
	}
	return nil
}

// receivers are those who read the primary's log.
type receivers struct {
	own    []string // host:port, with the pair's account
	others []string // user at host:port
}

func (s *session) receivers(ctx context.Context, user string) (receivers, error) {
	all, err := s.sessions(ctx)
	if err != nil {
		return receivers{}, fmt.Errorf("ask who reads the log: %w", err)
	}
	return receiversOf(all, user), nil
}

// receiversOf finds those with the account of the pair, and others.
func receiversOf(sessions []row, user string) (r receivers) {
	for _, found := range sessions {
		switch {
		case !strings.HasPrefix(found["command"], "Binlog Dump"):
		case found["user"] == user:
			r.own = append(r.own, found["host"])
		default:
			r.others = append(r.others, found["user"]+" at "+found["host"])
		}
	}
	return r
}

// strange says who may confirm commits and is not the mirror; "" if nobody. The number of those who may is the
// server's.
func (r receivers) strange(clients uint64) string {
	const do = "; set rpl_semi_sync_slave_enabled = OFF there and restart its I/O thread, or let it follow the mirror"
	switch {
	case len(r.own) > 1:
		return "the pair's account reads the log from " + strings.Join(r.own, " and ") + "; only the mirror may"
	case clients > uint64(len(r.own)) && len(r.others) > 0: // Else one that is just leaving is counted still.
		return strings.Join(r.others, " and ") + " would confirm commits in the mirror's place" + do
	}
	return ""
}
