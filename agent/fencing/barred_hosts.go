package fencing

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

const (
	// departureTimeout is how long a host that has left the pair stays barred if its agent never confirms that. Its
	// address may be reused by a server without an agent.
	departureTimeout = 24 * time.Hour
	// departureCheckInterval is how often that agent is asked.
	departureCheckInterval = 10 * time.Second
	// maxDeparted bounds the number of rules.
	maxDeparted = 10
)

// barredHosts tracks the databases, other than the partner's, from which a primary bars its own programs. A host whose
// agent is frozen keeps its kernel rules, which admit its former partner to stale data. So a replica is barred until it
// has acknowledged this primary, and a host that has left the pair until it knows that. The loop owns it.
type barredHosts struct {
	self  string
	store state.BarredFile
	log   *slog.Logger
	spawn func(func())

	latest  atomic.Pointer[state.Barred] // saved, for writeFile
	writeMu sync.Mutex                   // held while the file is written

	file    lease.File // zero without a pair
	saved   state.Barred
	checkAt lease.Instant // when to ask the departed hosts next
}

// loadBarredHosts continues with what the previous agent process had barred.
func (h *Host) loadBarredHosts(instance string, file lease.File) *barredHosts {
	store := h.o.Store.Barred(instance)
	b := &barredHosts{
		self: h.o.Config.Host, store: store, log: h.o.Log.With("instance", instance), spawn: h.running.Go,
		saved: store.Load(),
	}
	b.setFile(file, h.o.Clock())
	return b
}

// listHosts returns the partner or, if there are replicas, all hosts of a pair that has begun.
func listHosts(f *lease.File) (peers []lease.Peer) {
	if f.Hosts == nil && f.Epoch > 0 {
		return []lease.Peer{f.Peer}
	}
	for _, h := range f.Hosts.All() {
		peers = append(peers, h.Peer)
	}
	return peers
}

// setFile must precede the saving of the epoch file, or a crash in between would forget a host that has left.
func (b *barredHosts) setFile(file lease.File, now lease.Instant) {
	var next state.Barred
	// No other host can have been the primary between two consecutive epochs.
	if file.Primary == b.self && (file.Epoch == b.saved.Epoch || file.Epoch == b.saved.Epoch+1) {
		for _, h := range file.Hosts.All() {
			if slices.Contains(b.saved.Confirmed, h.Host) {
				next.Confirmed = append(next.Confirmed, h.Host)
				next.Epoch = file.Epoch
			}
		}
	}
	former := slices.Clone(b.saved.Departed)
	for _, p := range listHosts(&b.file) {
		former = append(former, state.Departed{Peer: p})
	}
	for _, d := range former {
		listed := slices.ContainsFunc(listHosts(&file), func(p lease.Peer) bool {
			return p.Host == d.Peer.Host || p.ServiceAddress == d.Peer.ServiceAddress
		})
		if file.Epoch > 0 && !listed && d.Peer.Host != b.self && d.Peer.ServiceAddress != "" {
			d.Until = cmp.Or(d.Until, now.Add(departureTimeout))
			next.Departed = append(next.Departed, d)
		}
	}
	next.Departed = next.Departed[max(0, len(next.Departed)-maxDeparted):]
	b.file = file
	if b.applyChange(next) {
		b.writeFile()
	}
}

// confirmHosts takes the latest message of each host, and reports whether one more has acknowledged this primary.
func (b *barredHosts) confirmHosts(latest map[string]*lease.PartnerMessage) bool {
	next := b.saved
	for host, says := range latest {
		if says.Epoch == b.file.Epoch && says.Primary == b.self && says.Engine.Role != lease.RolePrimary &&
			!slices.Contains(next.Confirmed, host) {
			next.Confirmed = append(slices.Clone(next.Confirmed), host)
			next.Epoch = b.file.Epoch
			slices.Sort(next.Confirmed)
		}
	}
	return b.relax(next)
}

// dropDeparted stops barring a host that has left.
func (b *barredHosts) dropDeparted(d state.Departed) {
	next := b.saved
	next.Departed = slices.DeleteFunc(slices.Clone(next.Departed), func(o state.Departed) bool { return o == d })
	if b.relax(next) {
		b.log.Info("local programs may connect to a former host's address again", "address", d.Peer.ServiceAddress)
	}
}

// relax applies a change that bars fewer hosts, and reports whether next differs. The loop does not wait for the disk:
// an outdated file only bars a host until it has confirmed again.
func (b *barredHosts) relax(next state.Barred) bool {
	changed := b.applyChange(next)
	if changed {
		b.spawn(b.writeFile)
	}
	return changed
}

// applyChange reports whether next differs.
func (b *barredHosts) applyChange(next state.Barred) bool {
	if next.Epoch == b.saved.Epoch && slices.Equal(next.Confirmed, b.saved.Confirmed) &&
		slices.Equal(next.Departed, b.saved.Departed) {
		return false
	}
	b.saved = next
	b.latest.Store(&next)
	return true
}

// writeFile is safe for concurrent use. A full disk must not cause an outage, so a failure is only logged.
func (b *barredHosts) writeFile() {
	b.writeMu.Lock()
	defer b.writeMu.Unlock()
	if err := b.store.Write(*b.latest.Load()); err != nil {
		b.log.Warn("after an agent restart, local programs may reach the database of a replaced host", "error", err)
	}
}

// listPeers returns the hosts whose databases are barred.
func (b *barredHosts) listPeers() (peers []lease.Peer) {
	for _, h := range b.file.Hosts.All() {
		if h.Host != b.self && h.Host != b.file.Peer.Host && !slices.Contains(b.saved.Confirmed, h.Host) {
			peers = append(peers, h.Peer)
		}
	}
	for _, d := range b.saved.Departed {
		peers = append(peers, d.Peer)
	}
	return peers
}

// SetFile must precede the saving of the epoch file, and UpdateRules follow it. file is zero without a pair.
func (f *Instance) SetFile(file lease.File) { f.barred.setFile(file, f.host.o.Clock()) }

// DropDeparted handles the event of [InstanceOptions.OnDeparted].
func (f *Instance) DropDeparted(ctx context.Context, s *lease.State, d state.Departed) {
	f.barred.dropDeparted(d)
	f.UpdateRules(ctx, s)
}

// ReviewBarredHosts lifts the bars that are no longer needed. A change of rules takes the kernel some time, so it waits
// until a promotion is over. latest has the last message of each host.
func (f *Instance) ReviewBarredHosts(
	ctx context.Context, s *lease.State, st lease.Status, latest map[string]*lease.PartnerMessage, now lease.Instant,
) {
	b := f.barred
	if st.Serving && st.Op == lease.OpNone && b.confirmHosts(latest) {
		f.UpdateRules(ctx, s)
	}
	if now < b.checkAt || f.kernel.fence == nil {
		return
	}
	b.checkAt = now.Add(departureCheckInterval)
	pair := b.file.Pair
	for _, d := range b.saved.Departed {
		f.host.running.Go(func() {
			if now >= d.Until || f.o.HasLeft(ctx, d.Peer.LinkAddress, pair) {
				f.o.OnDeparted(d)
			}
		})
	}
}
