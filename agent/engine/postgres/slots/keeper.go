//go:build linux

package slots

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// slotsInterval is how often the slots are updated while nothing changes.
	slotsInterval = time.Second
	// rulesInterval is how often the hosts' names are resolved again for pg_hba.conf.
	rulesInterval = 30 * time.Second
	// RoundTimeout bounds one call of Maintain.
	RoundTimeout = 20 * time.Second
)

// member is another host of the pair.
type member struct{ host, address, slot string }

// Keeper maintains one instance's slots and pg_hba.conf rules. It is safe for concurrent use.
type Keeper struct {
	inst *instance.Instance
	turn chan struct{} // held while slots are changed
	// rulesLoaded is false until the server is known to have loaded the agent's rules. It is guarded by inst.HBALock.
	rulesLoaded bool

	mu        sync.Mutex // guards what follows; never held while waiting
	partner   member     // with the mirror's slot; zero while the keeper is stopped
	others    []member   // empty for a pair without replicas; never changed in place
	isReplica bool
	needed    pgwal.LSN // the oldest position that any host needs, as the primary last reported it; 0: unknown

	running            bool      // a round is under way
	run                string    // of the latest round
	slotsAt, rulesAt   time.Time // when each was last begun; zero: due
	slotsErr, rulesErr error
	prepared           prepared
}

// prepared records that a primary has created the slots for these hosts, or has none left.
type prepared struct {
	run    string
	others []member
	oldest pgwal.LSN // of their valid slots
}

// NewKeeper returns a stopped keeper.
func NewKeeper(inst *instance.Instance) *Keeper {
	return &Keeper{inst: inst, turn: make(chan struct{}, 1)}
}

// SetTopology stores the pair's hosts for the next round.
func (k *Keeper) SetTopology(t engine.Topology) {
	var others []member
	var needed pgwal.LSN
	for _, h := range t.Hosts {
		if h.Host == t.Self {
			continue
		}
		others = append(others, member{h.Host, h.ServiceAddress, pgconf.ReceiverName(t.Pair, h.Host+"="+h.Instance)})
		if h.Host == t.Primary && h.Reported != nil {
			needed = pgwal.LSN(h.Reported.Retain)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Equal(others, k.others) {
		k.slotsAt = time.Time{}
		k.rulesAt = time.Time{}
	}
	k.others = others
	k.needed = needed
	k.isReplica = t.Self != t.Primary && t.Self != t.Mirror
}

// SetPeer starts the keeper. Until an operation has named the peer, it is unknown which slot and which rules a pair
// still needs after its last replica is gone.
func (k *Keeper) SetPeer(peer engine.Peer) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.partner = member{peer.Host, peer.Address, pgconf.ReceiverName(peer.Pair, peer.Mirror)}
}

// Stop returns once the keeper changes no more slots, so that it cannot recreate what the caller drops.
func (k *Keeper) Stop(ctx context.Context) error {
	return k.runExclusive(ctx, func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.partner = member{}
		k.prepared = prepared{}
		return nil
	})
}

func (k *Keeper) runExclusive(ctx context.Context, work func() error) error {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
		return work()
	case <-ctx.Done():
		return fmt.Errorf("wait for the update of the replication slots: %w", context.Cause(ctx))
	}
}

// HostOf returns the host that a slot belongs to, or "" if there is none or the pair has no replicas.
func (k *Keeper) HostOf(slot string) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range k.others {
		if m.slot == slot {
			return m.host
		}
	}
	return ""
}

// IsReplica reports whether this host is neither the primary nor the mirror.
func (k *Keeper) IsReplica() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.isReplica && len(k.others) > 0
}

// IsFormer reports whether a slot belongs to a host that has left the pair whose mirror is receiver.
func (k *Keeper) IsFormer(slot, receiver string) bool {
	return slot != receiver && pgconf.SamePair(slot, receiver) && k.HostOf(slot) == ""
}

// Observe adds the latest results to a running server's state. If it returns true, the caller must call Maintain. In a
// pair without replicas, a keep slot shows that there is something left to clean up.
func (k *Keeper) Observe(state *engine.State, hasKeepSlot bool) (due bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.others) == 0 && !hasKeepSlot {
		return false
	}
	if k.run != state.Run {
		k.run = state.Run
		k.slotsAt = time.Time{}
		k.rulesAt = time.Time{}
		k.slotsErr = nil
		k.rulesErr = nil
	}
	switch {
	case state.Role != engine.RolePrimary:
		state.Async = k.isReplica
	case k.prepared.run == state.Run && slices.Equal(k.prepared.others, k.others):
		state.Retain = uint64(k.prepared.oldest)
	default:
		state.ReplicasWait = len(k.others) > 0
	}
	state.Warnings = slices.Concat(state.Warnings,
		warn(warning.ReplicaSlotsFailed, "WAL may not be retained for all hosts", "see the server log", k.slotsErr),
		warn(warning.ReplicaRulesFailed, "pg_hba.conf may not allow all hosts to replicate",
			"correct that, or run witness-agent doctor --fix --partner HOST:PORT for each host", k.rulesErr))
	if k.running || k.partner == (member{}) || clock.Since(k.slotsAt) < slotsInterval {
		return false
	}
	k.running = true
	k.slotsAt = clock.Now()
	return true
}

func warn(kind *warning.Kind, text, remedy string, err error) []engine.Warning {
	if err == nil {
		return nil
	}
	return []engine.Warning{kind.With(text+": "+engine.OneLine(err.Error()), remedy)}
}

// Maintain runs one round. The rules come first, because a new replica connects as soon as it has a slot.
func (k *Keeper) Maintain(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) {
	k.mu.Lock()
	hosts := k.others
	rulesErr := k.rulesErr
	cleaningUp := len(hosts) == 0
	if cleaningUp {
		hosts = []member{k.partner} // It may have joined as a replica.
	}
	rulesDue := k.partner != member{} && (rulesErr != nil || clock.Since(k.rulesAt) >= rulesInterval)
	if rulesDue {
		k.rulesAt = clock.Now()
	}
	k.mu.Unlock()
	if rulesDue {
		rulesErr = k.updateRules(ctx, ask, hosts)
	}
	if cleaningUp && rulesErr != nil { // No round follows, because keeping the keep slot would fill the disk.
		k.inst.Log.WarnContext(ctx, "pg_hba.conf may still admit a removed replica", slog.Any("error", rulesErr))
	}
	slotsErr := k.updateSlots(ctx, r, ask, cleaningUp)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.running = false
	if k.run == r.ID && !r.Asked.Load() {
		k.slotsErr = slotsErr
		k.rulesErr = rulesErr
	}
}

// PreparePrimary creates a new primary's slots without waiting for the next round, which reports any failure.
func (k *Keeper) PreparePrimary(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) {
	k.mu.Lock()
	hasReplicas := len(k.others) > 0
	k.mu.Unlock()
	if hasReplicas {
		_ = k.updateSlots(ctx, r, ask, false)
	}
}
