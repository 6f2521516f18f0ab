package leader

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// maxSettingsChecks limits the dry runs that wait for the hosts of one pair. A host runs one at a time.
const maxSettingsChecks = 16

// settingsCheck is a dry run that waits for hosts. The loop owns it.
type settingsCheck struct {
	order   *protocol.SettingsOrder
	waiting []pair.HostID
	results map[pair.HostID]protocol.SettingsResult
	done    chan struct{} // closed when no host is waiting
}

// CheckSettings asks hosts of a pair whether they would accept a configuration. It returns the results that arrive
// within the timeout. Nothing is written to the Raft log, and no decision depends on it.
func (t *Term) CheckSettings(
	ctx context.Context, id pair.ID, hosts []pair.HostID, order protocol.SettingsOrder, timeout time.Duration,
) (map[pair.HostID]protocol.SettingsResult, error) {
	if len(hosts) == 0 {
		return nil, nil
	}
	c := &settingsCheck{
		order: &order, waiting: slices.Clone(hosts), results: map[pair.HostID]protocol.SettingsResult{},
		done: make(chan struct{}),
	}
	if !t.postToLoop(ctx, func() { t.startSettingsCheck(id, c) }) {
		return nil, ErrNotLeading
	}
	select {
	case <-c.done:
	case <-time.After(timeout):
	case <-ctx.Done():
	case <-t.ctx.Done():
	}
	results := make(chan map[pair.HostID]protocol.SettingsResult, 1)
	t.postToLoop(t.ctx, func() { // also if the caller has left, or the check would stay forever
		if ps := t.pairs[id]; ps != nil {
			ps.checks = slices.DeleteFunc(ps.checks, func(other *settingsCheck) bool { return other == c })
		}
		results <- maps.Clone(c.results)
	})
	select {
	case r := <-results:
		return r, nil
	case <-t.ctx.Done():
		return nil, ErrNotLeading
	}
}

func (t *Term) startSettingsCheck(id pair.ID, c *settingsCheck) {
	ps := t.pairs[id]
	if ps == nil || len(ps.checks) >= maxSettingsChecks {
		close(c.done)
		return
	}
	ps.checks = append(ps.checks, c)
	for _, host := range c.waiting {
		t.nudgeHost(host)
	}
}

// nextSettingsCheck returns the oldest order to which a host has not responded, or nil.
func (ps *pairState) nextSettingsCheck(host pair.HostID) *protocol.SettingsOrder {
	for _, c := range ps.checks {
		if slices.Contains(c.waiting, host) {
			return c.order
		}
	}
	return nil
}

// recordSettingsCheck takes the result in a host's report, which may be nil or repeated.
func (ps *pairState) recordSettingsCheck(host pair.HostID, result *protocol.SettingsResult) {
	for _, c := range ps.checks {
		i := slices.Index(c.waiting, host)
		if i < 0 || result == nil || result.ID != c.order.ID {
			continue
		}
		c.results[host] = *result
		c.waiting = slices.Delete(c.waiting, i, i+1)
		if len(c.waiting) == 0 {
			close(c.done)
		}
	}
}
