package agent

import (
	"context"

	"github.com/witnessd/witnessd/agent/hold"
)

// markCopy keeps a machine that was found to be a copy of the host (rule R17) from joining any pair, also after a
// reboot. Its image may be older than a pair, and then there is no epoch file in which to save the finding. Pairs that
// it is in already decide for themselves: if two machines had each been accepted for one pair, both would stop
// otherwise.
func (a *Agent) markCopy(ctx context.Context) {
	if a.isCopy {
		return
	}
	a.isCopy, a.heartbeat.sendNow = true, true
	a.log.ErrorContext(ctx, "this machine is a copy of the host", "detail", hold.DuplicateMessage)
	if err := a.store.MarkCopyOf(a.config.Host); err != nil {
		a.log.ErrorContext(ctx, "switch this machine off: after a restart it may be taken for the host", "error", err)
	}
}
