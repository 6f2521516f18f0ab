package pooler

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

// Drain is like Pause, but returns an error unless every pooled transaction has finished. The caller must call Resume
// in either case. If a pooler is unreachable, or a transaction is already older than [Config.Wait], nothing is paused:
// the attempt would probably only stall the other clients.
func (p *Poolers) Drain(ctx context.Context, database engine.SessionLister) error {
	oldest, err := p.findOldestTransaction(ctx, database)
	if err != nil {
		return err
	}
	if oldest.Age < p.config.Wait {
		if err = p.pause(ctx); err == nil {
			return nil
		}
		p.Resume() // Clients need not wait for the explanation.
		if oldest, _ = p.findOldestTransaction(ctx, database); !oldest.Busy {
			return fmt.Errorf("PgBouncer did not drain within %v (%w); check its pool_mode with witness-agent doctor",
				p.config.Wait, err)
		}
	}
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
		servers, err := queryConsole(ctx, console, "SHOW SERVERS")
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
