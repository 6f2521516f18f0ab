//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// holdProof records that commits were seen to wait for one receiver in one run.
type holdProof struct{ run, receiver string }

// commits returns how run r treats commits under the given synchronous_standby_names. While another receiver uses the
// mirror's name, that receiver may have acknowledged them.
func (p holdProof) commits(r *postmaster.Run, now string, duplicate bool) engine.Commits {
	switch {
	case now == pgconf.NotHeld:
		return engine.CommitsAlone
	case p.run == r.ID && now == pgconf.HeldFor(p.receiver) && !duplicate:
		return engine.CommitsHeld
	default:
		return engine.CommitsUnknown
	}
}

// HoldCommits makes the peer the synchronous standby and verifies that commits wait.
func (e *Engine) HoldCommits(ctx context.Context, peer engine.Peer) error {
	receiver := e.setReceiver(peer)
	return e.runExclusive(ctx, "hold commits", func(ctx context.Context) error {
		r, err := e.governedPrimary(ctx)
		if err != nil {
			return err
		}
		if err := e.repairGate(ctx, nil); err != nil {
			return err
		}
		if err := e.checkDurability(ctx, r); err != nil {
			return err
		}
		if err := e.retainWAL(ctx, e.actionConn.Bind(r), receiver); err != nil {
			return err
		}
		if err := e.holdForReceiver(ctx, r, receiver); err != nil {
			return err
		}
		e.recordHeld(ctx, r, peer)
		e.dropFormer(ctx, e.actionConn.Bind(r), receiver)
		return nil
	})
}

// governedPrimary returns the running server if it is a primary whose commits the engine controls.
func (e *Engine) governedPrimary(ctx context.Context) (*postmaster.Run, error) {
	r, err := e.currentRun()
	switch {
	case err != nil:
		return nil, err
	case r == nil:
		return nil, errors.New("the server is not running; promote it")
	case !r.Governed():
		return nil, errors.New("the server was not started by the agent, so its commits cannot be held or " +
			"released; promote it, which adopts it or restarts it")
	}
	recovering, err := e.actionConn.InRecovery(ctx, r)
	if err != nil {
		return nil, err
	}
	if recovering {
		return nil, errors.New("the server is a standby; promote it")
	}
	return r, nil
}

// holdForReceiver makes commits wait for the receiver. On failure it restores the previous setting, so that clients do
// not hang.
func (e *Engine) holdForReceiver(ctx context.Context, r *postmaster.Run, receiver string) error {
	if err := e.checkNoDuplicate(ctx, r, receiver); err != nil {
		return err
	}
	before, err := e.standbyNames(ctx, r)
	if err != nil {
		return err
	}
	e.mu.Lock()
	proof := e.proof
	e.mu.Unlock()
	if proof == (holdProof{r.ID, receiver}) && before == pgconf.HeldFor(receiver) {
		return nil
	}
	coming := e.openProbe(ctx, r, dialProbe) // Connect in parallel, because clients are waiting.
	defer coming.close(ctx)
	err = e.proveHold(ctx, r, coming, before, receiver)
	if err != nil && before != pgconf.HeldForNobody && !errors.Is(context.Cause(ctx), engine.ErrFenced) {
		e.restoreCommits(ctx, r, before)
	}
	return err
}

// holdForNobody returns once a commit waits that no receiver can acknowledge.
func (e *Engine) holdForNobody(ctx context.Context, r *postmaster.Run) error {
	coming := e.openProbe(ctx, r, dialProbe)
	defer coming.close(ctx)
	if err := e.applySettings(ctx, r, pgconf.RunSettings{Commits: pgconf.HeldForNobody}); err != nil {
		return err
	}
	p, err := coming.await()
	if err != nil {
		return err
	}
	return p.awaitWaiting(ctx)
}

// formerSlotTimeout bounds the wait for a former mirror to disconnect, which may delay a new primary.
const formerSlotTimeout = 500 * time.Millisecond

// dropFormer drops the slots of former mirrors, which would retain WAL until the disk is full. It must run after
// commits wait for the current mirror, because the former one acknowledges them until then. A failure must not block
// the pair, and is retried at the next call.
func (e *Engine) dropFormer(ctx context.Context, ask sqlconn.QueryFunc, receiver string) {
	if err := e.dropFormerSlots(ctx, ask, receiver); err != nil {
		e.log.WarnContext(ctx, "a former mirror's replication slot still retains WAL", slog.Any("error", err))
	}
}

func (e *Engine) dropFormerSlots(ctx context.Context, ask sqlconn.QueryFunc, receiver string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, formerSlotTimeout, errors.New("its WAL receiver keeps reconnecting"))
	defer cancel()
	return slots.Drop(ctx, ask, func(slot string) bool { return e.replicas.IsFormer(slot, receiver) })
}

// restoreCommits restores synchronous_standby_names after a failed change.
func (e *Engine) restoreCommits(ctx context.Context, r *postmaster.Run, before string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if err := e.applySettings(ctx, r, pgconf.RunSettings{Commits: before}); err != nil {
		e.log.ErrorContext(ctx, "commits may hang; hold or release them again", slog.Any("error", err))
	}
}

// standbyNames returns the server's synchronous_standby_names.
func (e *Engine) standbyNames(ctx context.Context, r *postmaster.Run) (string, error) {
	rows, err := e.actionConn.Query(ctx, r, "select current_setting('synchronous_standby_names')")
	if err != nil {
		return "", err
	}
	return rows[0].Text(0), nil
}

// gateForCommits puts the restart gate in place and verifies that it holds commits.
func (e *Engine) gateForCommits(ctx context.Context) error {
	if err := e.ensureGate(); err != nil {
		return err
	}
	return e.checkRest(ctx)
}

// checkDurability refuses a server whose ordinary commits do not wait for the mirror's disk. A session may
// still lower synchronous_commit for itself; that is its own choice.
func (e *Engine) checkDurability(ctx context.Context, r *postmaster.Run) error {
	ask := e.checkConn.Bind(r)
	files, err := checks.ReadConfigRows(ctx, ask)
	if err != nil {
		return err
	}
	value, remedy, err := checks.LoweredForAll(ctx, ask, files)
	if value != "" {
		return errors.New(checks.LoweredText(value, "all sessions") + "; " + remedy)
	}
	return err
}

// proveHold holds all commits, sees a probe commit wait, and then holds them for the receiver. Clients wait for a few
// milliseconds. No commit can slip through between the two settings.
func (e *Engine) proveHold(
	ctx context.Context, r *postmaster.Run, coming *pendingProbe, before, receiver string,
) error {
	began := clock.Now()
	if before != pgconf.HeldForNobody {
		if err := e.applySettings(ctx, r, pgconf.RunSettings{Commits: pgconf.HeldForNobody}); err != nil {
			return err
		}
	}
	p, err := coming.await()
	if err != nil {
		return err
	}
	if err := p.awaitWaiting(ctx); err != nil {
		return err
	}
	if err := e.applySettings(ctx, r, pgconf.RunSettings{Commits: pgconf.HeldFor(receiver)}); err != nil {
		return err
	}
	e.mu.Lock()
	e.proof = holdProof{run: r.ID, receiver: receiver}
	e.mu.Unlock()
	acknowledged := p.promptAcknowledgement(ctx, receiver)
	e.log.InfoContext(ctx, "commits are held", slog.String("receiver", receiver),
		slog.Bool("mirror_acknowledges", acknowledged), slog.Duration("took", clock.Since(began).Round(logPrecision)))
	return nil
}

// retainWAL creates the mirror's replication slot, dropping a former mirror's if none is free.
func (e *Engine) retainWAL(ctx context.Context, ask sqlconn.QueryFunc, receiver string) error {
	err := slots.Create(ctx, ask, receiver)
	if sqlconn.HasCode(err, sqlconn.CodeNoSlotLeft) {
		e.dropFormer(ctx, ask, receiver)
		err = slots.Create(ctx, ask, receiver)
	}
	return err
}

// probe commits on a dedicated connection to test whether commits wait.
type probe struct {
	engine *Engine
	run    *postmaster.Run
	conn   *pgconn.PgConn
	// done delivers the result of the latest commit.
	done chan error
}

// pendingProbe is a probe that is still connecting in the background.
type pendingProbe struct {
	cancel context.CancelFunc
	done   chan struct{} // closed once the other fields are set
	probe  *probe
	err    error
}

func (e *Engine) openProbe(ctx context.Context, r *postmaster.Run, dial probeDialer) *pendingProbe {
	ctx, cancel := context.WithCancel(ctx)
	o := &pendingProbe{cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(o.done)
		conn, err := dial(ctx, e.inst, r)
		o.err = err
		if err == nil {
			o.probe = &probe{engine: e, run: r, conn: conn}
		}
	}()
	return o
}

func (o *pendingProbe) await() (*probe, error) {
	<-o.done
	return o.probe, o.err
}

func (o *pendingProbe) close(ctx context.Context) {
	o.cancel()
	if p, err := o.await(); err == nil {
		p.close(ctx)
	}
}

// commit begins a commit.
func (p *probe) commit(ctx context.Context) <-chan error {
	p.done = make(chan error, 1)
	done := p.done
	go func() {
		_, err := sqlconn.Query(ctx, p.conn, emitSQL)
		done <- err
	}()
	return done
}

// awaitWaiting returns once a commit waits for a mirror. It retries, because commits return immediately until the
// checkpointer has loaded the setting.
func (p *probe) awaitWaiting(ctx context.Context) error {
	ctx, cancel := context.WithTimeoutCause(ctx, engine.ScaleTimeout(ctx, 3*time.Second),
		errors.New("commits are not held although "+
			"synchronous_standby_names is set; see whether the checkpointer is stuck"))
	defer cancel()
	pid := strconv.Itoa(int(p.conn.PID()))
	done := p.commit(context.WithoutCancel(ctx)) // close cancels the commit.
	for {
		select {
		case err := <-done:
			if err != nil {
				return fmt.Errorf("commit a probe: %w", err)
			}
			done = p.commit(context.WithoutCancel(ctx))
		default:
		}
		rows, err := p.engine.actionConn.Query(ctx, p.run,
			"select 1 from pg_stat_get_activity($1::int) where wait_event = 'SyncRep'", pid)
		if ctx.Err() != nil {
			return fmt.Errorf("verify that commits wait: %w", context.Cause(ctx))
		}
		if err != nil {
			return fmt.Errorf("verify that commits wait: %w", err)
		}
		if len(rows) == 1 {
			return nil
		}
	}
}

// promptAcknowledgement writes WAL for the mirror to acknowledge, and reports whether the probe returned. The mirror
// may have acknowledged the probe before it became synchronous, and its next status update is up to a second away.
// Waiting clients are released together with the probe.
func (p *probe) promptAcknowledgement(ctx context.Context, receiver string) bool {
	ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	for ctx.Err() == nil {
		rows, err := p.engine.actionConn.Query(ctx, p.run,
			emitSQL+" from pg_stat_replication where application_name = $1 and state = 'streaming' limit 1", receiver)
		if err != nil || len(rows) == 0 {
			return false
		}
		select {
		case err := <-p.done:
			p.done = nil
			return err == nil
		case <-time.After(postmaster.PollInterval):
		case <-ctx.Done():
		}
	}
	return false
}

// close cancels a waiting commit and closes the connection. A waiting backend reacts only to a cancel. The probe is
// then committed locally, which is harmless.
func (p *probe) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	if p.done != nil && !p.cancel(ctx) {
		// The commit may still use the connection, which is not goroutine-safe. Closing the socket aborts it.
		_ = p.conn.Conn().Close()
		return
	}
	sqlconn.CloseConn(ctx, p.conn)
}

// cancel cancels the commit and reports whether it returned.
func (p *probe) cancel(ctx context.Context) bool {
	if !p.run.Alive() {
		return false
	}
	pid := strconv.Itoa(int(p.conn.PID()))
	if _, err := p.engine.actionConn.Query(ctx, p.run, "select pg_cancel_backend($1)", pid); err != nil {
		p.engine.log.WarnContext(ctx, "could not cancel the probe commit", slog.Any("error", err))
	}
	select {
	case err := <-p.done:
		p.engine.log.DebugContext(ctx, "probe ended", slog.Any("error", err))
		return true
	case <-ctx.Done():
		return false
	}
}
