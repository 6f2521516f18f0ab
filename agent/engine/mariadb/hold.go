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

// The server reports semi-synchronous replication as on even without a mirror, so the engine verifies it with a
// probe commit. That commit must either be seen waiting, or complete and be counted as acknowledged by the mirror.

// proof holds the server's counters from the moment that commits were verified to wait. If a counter has grown since,
// a commit completed without the mirror: its wait was killed, or semi-synchronous replication was disabled.
type proof struct {
	run   string
	alone counters
}

// counters are the server's counts of commits that completed without the mirror.
type counters struct{ transactions, times uint64 }

// semiSync is the server's semi-synchronous replication status.
type semiSync struct {
	clients   uint64 // replicas that may acknowledge commits
	confirmed uint64 // commits that a replica acknowledged
	alone     counters
}

func (s *session) semiSync(ctx context.Context) (semiSync, error) {
	rows, err := s.query(ctx, "show global status like 'Rpl_semi_sync_master%'")
	if err != nil {
		return semiSync{}, fmt.Errorf("query the semi-synchronous replication status: %w", err)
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

// schema is the agent's database. It is replicated like any other.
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
			return errors.New("the server is not running")
		}
		if err := e.govern(ctx, r); err != nil {
			return err
		}
		return e.hold(ctx, r, false)
	})
}

// holdPatience bounds the probe commit, allowing for a busy disk.
const holdPatience = 10 * time.Second

var errNotHeld = errors.New("a commit was neither seen to wait nor confirmed by the mirror")

// errLocked means that no commit can be tried now, because a backup or another session holds a lock.
var errLocked = errors.New("a backup or another session holds a lock that blocks commits")

// hold enables semi-synchronous replication and verifies that commits wait. With failIfLocked, it does not wait for
// a lock.
func (e *Engine) hold(ctx context.Context, r *process.Run, impatient bool) error {
	e.afterRelease.stop(ctx)
	// Enable it first, so that no commit completes unreplicated even if the check below fails.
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
			return fmt.Errorf("verify that commits wait for the mirror: %w", err)
		}
		if held {
			e.prove(r, before)
			return nil
		}
		if !earlier { // An earlier probe may have been acknowledged before the counters were read.
			return fmt.Errorf("verify that commits wait for the mirror: %w", errNotHeld)
		}
	}
}

// seenHeld reports whether the probe commit was seen waiting, or completed with the mirror's acknowledgment.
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

// probe tracks the probe commit. It is left waiting until the mirror connects or commits are released, because
// killing it would commit it.
type probe struct{ underway atomic.Pointer[chan error] }

// confirmed records that the mirror has all earlier commits, provided that it acknowledged the completed probe.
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

// begin starts a probe commit, or returns an earlier one that is still waiting.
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

// seenToWait reports whether any commit waits for the mirror. The engine's probe may be queued behind a client's
// commit.
func (e *Engine) seenToWait(ctx context.Context) (bool, error) {
	all, err := e.acting.sessions(ctx)
	return slices.ContainsFunc(all, row.waits), err
}

// waits reports whether a session's commit waits for the mirror.
func (r row) waits() bool { return strings.HasPrefix(r["state"], waitingState) }

// lacksRoom reports whether a session waits for disk space.
func (r row) lacksRoom() bool { return strings.Contains(r["state"], "free space") }

// errStranger means that another replica could acknowledge commits instead of the mirror.
var errStranger = errors.New("another replica could acknowledge commits instead of the mirror")

// checkReceivers fails if acknowledgments may come from another replica. The server accepts them from any
// semi-synchronous replica, even one that has received nothing.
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

// receivers lists the clients that stream the primary's binlog.
type receivers struct {
	own    []string // host:port, with the pair's account
	others []string // user at host:port
}

func (s *session) receivers(ctx context.Context, user string) (receivers, error) {
	all, err := s.sessions(ctx)
	if err != nil {
		return receivers{}, fmt.Errorf("list the binlog readers: %w", err)
	}
	return receiversOf(all, user), nil
}

// receiversOf splits the binlog readers into those with the pair's replication account and all others.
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

// strange describes replicas other than the mirror that may acknowledge commits, or returns "". clients is the server's
// count of semi-synchronous replicas.
func (r receivers) strange(clients uint64) string {
	const do = "; set rpl_semi_sync_slave_enabled = OFF there and restart its I/O thread, or replicate it from the mirror"
	switch {
	case len(r.own) > 1:
		return "the replication account reads the binlog from " + strings.Join(r.own, " and ") + "; only the mirror may"
	case clients > uint64(len(r.own)) && len(r.others) > 0: // Without others, the count includes a closing connection.
		return strings.Join(r.others, " and ") + " could acknowledge commits instead of the mirror" + do
	}
	return ""
}
