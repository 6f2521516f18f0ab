package sqlserver

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// loginCheckInterval is the time between two trial logins.
const loginCheckInterval = 2 * time.Second

// watchLogins logs in periodically until ctx is done. Open connections outlive a changed password or an expired
// certificate, so health checks keep succeeding while the next failover, which needs a new connection, would not.
func (i *Instance) watchLogins(ctx context.Context) {
	for clock.Sleep(ctx, loginCheckInterval) == nil {
		refusal := ""
		if !i.Client.unpaired.Load() {
			i.learnCertificate(ctx)
			// The trial login does not update the relay; otherwise learnCertificate would log in again every time.
			trial := *i.Client.connector
			trial.cfg.relay = nil
			refusal = Refusal(newError(ctx, "log in", trial.tryLogin(ctx)))
		}
		i.mu.Lock()
		i.refusal = refusal
		i.mu.Unlock()
	}
}

// LoginWarnings reports that the instance refuses new logins, whether or not the agent's open connections still work.
// refusal is the [Refusal] of the engine's own health check, if that failed.
func (i *Instance) LoginWarnings(refusal string, primary bool) []engine.Warning {
	if refusal == "" {
		i.mu.Lock()
		refusal = i.refusal
		i.mu.Unlock()
	}
	if refusal == "" {
		return nil
	}
	if primary && i.Config.WriteLease > 0 {
		refusal += "; without a connection the agent cannot renew the write lease, and SQL Server then refuses clients"
	}
	return []engine.Warning{RefusedWarning(refusal, primary)}
}
