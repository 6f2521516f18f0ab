package sqlservertest

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// Knobs injects faults into the model (links, disks, redo, commands) and into the client side. A restart resets
// them. Knobs is safe for concurrent use.
type Knobs struct {
	*model.Knobs

	groups   *model.Instance
	listener func(open bool) error

	mu         sync.Mutex
	changed    chan struct{} // closed when hung changes
	hung       bool
	conditions map[string]string
	logs       map[string]int64
}

func newKnobs(of *model.Instance, listener func(open bool) error) *Knobs {
	return &Knobs{
		Knobs: of.Knobs(), groups: of, listener: listener, changed: make(chan struct{}),
		conditions: map[string]string{}, logs: map[string]int64{},
	}
}

func (k *Knobs) change(what func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	what()
	close(k.changed)
	k.changed = make(chan struct{})
}

// Hang freezes the instance, or unfreezes it. A frozen instance sends no responses or pings and closes no
// connections.
func (k *Knobs) Hang(hung bool) {
	k.Knobs.Hang(hung)
	k.HangClients(hung)
}

// HangClients stops responding to clients while mirroring continues.
func (k *Knobs) HangClients(hung bool) { k.change(func() { k.hung = hung }) }

// Listener closes the port for clients, or opens it again. Connections that are open stay.
func (k *Knobs) Listener(open bool) error { return k.listener(open) }

// Diagnostics sets the sp_server_diagnostics state of a component (system, resource, query_processing,
// io_subsystem, events): clean, warning, error or unknown.
func (k *Knobs) Diagnostics(component, state string) {
	k.change(func() { k.conditions[component] = state })
}

// LogUsed sets the reported usage of a transaction log, in percent. To make commits fail, use Disk.
func (k *Knobs) LogUsed(database string, percent int64) {
	k.change(func() { k.logs[strings.ToLower(database)] = percent })
}

// waitWhileHung blocks while clients are hung, or until ctx is done.
func (k *Knobs) waitWhileHung(ctx context.Context) {
	for {
		k.mu.Lock()
		hung, changed := k.hung, k.changed
		k.mu.Unlock()
		if !hung {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

func (k *Knobs) componentState(name string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if state, ok := k.conditions[name]; ok {
		return state
	}
	return "clean"
}

func (k *Knobs) logUsed(database string) int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if percent, ok := k.logs[strings.ToLower(database)]; ok {
		return percent
	}
	return 7
}

// SlowGroups makes each change of a group's role take that long after its statement has returned.
func (k *Knobs) SlowGroups(by time.Duration) { k.groups.SlowGroups(by) }

// StrictPairs requires both replicas of a two-replica group for a configuration change, which is the default.
func (k *Knobs) StrictPairs(strict bool) { k.groups.StrictPairs(strict) }

// SlowOffline keeps a primary in its role, and accepting writes, for that long after OFFLINE.
func (k *Knobs) SlowOffline(by time.Duration) { k.groups.SlowOffline(by) }

// SlowRollback simulates an open transaction: after OFFLINE has shut clients out, the role stays PRIMARY that
// long.
func (k *Knobs) SlowRollback(by time.Duration) { k.groups.SlowRollback(by) }

// RefuseSecondary makes SET (ROLE = SECONDARY) fail with error 41104 on every RESOLVING replica of the instance, until
// the instance is restarted or, unless untilRestart is set, until the group is sent OFFLINE.
func (k *Knobs) RefuseSecondary(untilRestart bool) { k.groups.RefuseSecondary(untilRestart) }

// Suspend suspends a database of a group as SQL Server itself would, with a reason such as SUSPEND_FROM_REDO.
func (k *Knobs) Suspend(database, reason string) error { return k.groups.SuspendFor(database, reason) }
