package agent

import (
	"context"

	"github.com/witnessd/witnessd/agent/lease"
)

// markCopy keeps a cloned machine (rule R17) from joining any pair, even after a reboot. Its image may predate a
// pair, in which case there is no epoch file to record that it is a clone. Pairs that it already belongs to are
// decided individually. Otherwise two machines that had each been accepted for one pair would both stop.
func (a *Agent) markCopy(ctx context.Context) {
	if a.isCopy {
		return
	}
	a.isCopy = true
	a.heartbeat.sendNow = true
	a.log.ErrorContext(ctx, "this machine is a copy of the host", "detail", lease.DuplicateMessage)
	if err := a.store.MarkCopyOf(a.config.Host); err != nil {
		a.log.ErrorContext(ctx, "power this machine off: after a restart it may be mistaken for the original host",
			"error", err)
	}
}
