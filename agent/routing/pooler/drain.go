package pooler

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Drain is like Pause, but returns an error unless every pooled transaction has finished. The caller must call Resume
// in either case. If a pooler is unreachable, or a transaction is already older than [Config.Wait], nothing is paused:
// the attempt would probably only stall the other clients. The same holds after two recent attempts have failed.
func (p *Poolers) Drain(ctx context.Context, database engine.SessionLister) error {
	oldest, err := p.findOldestTransaction(ctx, database)
	if err != nil {
		return err
	}
	if oldest.Age >= p.config.Wait {
		return p.refuseFor(oldest)
	}
	if err := p.checkStalls(clock.Now()); err != nil {
		return err
	}
	if err = p.pause(ctx); err == nil {
		return nil
	}
	p.Resume() // Clients need not wait for the explanation.
	err = fmt.Errorf("PgBouncer did not drain within %v (%w); check its pool_mode with witness-agent doctor",
		p.config.Wait, err)
	if oldest, _ = p.findOldestTransaction(ctx, database); oldest.Busy {
		err = p.refuseFor(oldest)
	}
	if ctx.Err() == nil {
		p.recordStall(stall{at: clock.Now(), err: err})
	}
	return err
}

// stall is a PAUSE that made clients wait in vain.
type stall struct {
	at  time.Time
	err error
}

// stallWindow is the time in which clients are stalled at most twice. It is below the default release timeout, so that
// a repeated switchover gets an attempt of its own.
const stallWindow = 20 * time.Second

func (p *Poolers) recordStall(s stall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stalls = [2]stall{s, p.stalls[0]}
}

// checkStalls returns the last stall's error while it is too early to risk another.
func (p *Poolers) checkStalls(now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.stalls[1].at) < stallWindow {
		return p.stalls[0].err
	}
	return nil
}

func (p *Poolers) refuseFor(oldest engine.ClientSession) error {
	return fmt.Errorf("PgBouncer cannot drain within %v: the oldest transaction, %s, has been open for %v; let it "+
		"finish, or run select pg_terminate_backend(%s)",
		p.config.Wait, oldest.Name, oldest.Age.Round(100*time.Millisecond), oldest.ID)
}

// findOldestTransaction returns the poolers' session that has been busy for longest, or the zero value.
func (p *Poolers) findOldestTransaction(
	ctx context.Context, database engine.SessionLister,
) (engine.ClientSession, error) {
	pooled := map[string]bool{}
	for _, console := range p.config.Consoles {
		servers, err := Query(ctx, console, "SHOW SERVERS")
		if err != nil {
			return engine.ClientSession{}, fmt.Errorf("cannot drain PgBouncer at %s; repair it, or remove it from "+
				"pgbouncer.consoles: %w", ConsoleAddress(console), err)
		}
		for _, s := range servers {
			if slices.Contains(p.config.Databases, s["database"]) {
				pooled[s["remote_pid"]] = true
			}
		}
	}
	sessions, _ := database.ListSessions(ctx) // PAUSE decides; without the list, a refusal only lacks the name.
	sessions = slices.DeleteFunc(sessions, func(s engine.ClientSession) bool { return !s.Busy || !pooled[s.ID] })
	if len(sessions) == 0 {
		return engine.ClientSession{}, nil
	}
	return slices.MaxFunc(sessions, func(a, b engine.ClientSession) int { return cmp.Compare(a.Age, b.Age) }), nil
}
