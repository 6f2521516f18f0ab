package routing

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/routing/vip"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// virtualIPs owns one instance's virtual IP addresses. After openAddresses it is safe for concurrent use.
type virtualIPs struct {
	*vip.Keeper

	log       *slog.Logger
	clock     func() lease.Instant
	newAlarm  func() clock.Alarm[lease.Instant]
	changed   func() // wakes the loop
	savedPath string
	saved     pairAddresses // owned by the loop
	saveAgain atomic.Bool   // saved is not in the file, and saveRetryDelay has passed

	clients *vip.Tracker // nil without addresses
	serving bool         // owned by the loop
	adding  atomic.Bool  // the database has just begun to serve, and the addresses are not announced yet
	stop    context.CancelFunc
	running sync.WaitGroup
}

// pairAddresses is the file with the virtual IPs that the partner has had.
type pairAddresses struct {
	Pair      string   `json:"pair"`
	Addresses []string `json:"addresses"`
}

// openAddresses takes over the addresses as the previous agent process left them. The addresses of an unmanaged
// instance are not touched.
func (v *virtualIPs) openAddresses(ctx context.Context, c config.Instance, s *lease.State) {
	ctx, v.stop = context.WithCancel(ctx)
	o := vip.Options{
		Addresses: c.VIP.Prefixes(), Interface: c.VIP.Interface, Clock: v.clock, Logger: v.log,
		Free: s.File.Epoch == 0, Postponed: true,
	}
	if len(o.Addresses) > 0 {
		o.Alarm = v.newAlarm()
		v.clients = &vip.Tracker{Service: virtualService(c), Logger: v.log}
		o.OnAnnounced = func(address netip.Addr) { v.running.Go(func() { v.clients.TakeOver(ctx, address) }) }
		o.BeforeRemove = func(address netip.Addr) {
			if err := v.clients.Service.Reset(address); err != nil {
				v.log.WarnContext(ctx, "could not reset the clients of the virtual IP; some may wait for their own timeouts",
					"address", address, "error", err)
			}
		}
	}
	if until, endless, ok := s.ServeUntil(v.clock()); ok {
		o.Found = lease.Renew{Epoch: s.File.Epoch, Until: until, Endless: endless}
	}
	v.Keeper = vip.Open(ctx, o)
	raw, _ := filesys.Read(v.savedPath) // Without the file, an address is taken only if no machine answers for it.
	if json.Unmarshal(raw, &v.saved) == nil && v.saved.Pair == s.File.Pair {
		v.HeldByPartner(v.saved.Addresses)
	}
}

const saveRetryDelay = 30 * time.Second

// recordPartnerAddresses also saves that the addresses are the pair's. A switch may keep answering ARP for a lost
// primary, and a restarted agent would take that for another machine. Only the loop may call it.
func (v *virtualIPs) recordPartnerAddresses(pair string, addresses []string) {
	v.HeldByPartner(addresses)
	if v.clients == nil || len(addresses) == 0 {
		return
	}
	changed := v.saved.Pair != pair || !slices.Equal(v.saved.Addresses, addresses)
	if !v.saveAgain.Swap(false) && !changed {
		return
	}
	v.saved = pairAddresses{pair, addresses}
	raw, _ := json.Marshal(v.saved) // It has only strings.
	go func() {                     // Nothing may wait for a disk that hangs.
		if err := filesys.Replace(v.savedPath, raw, true); err != nil {
			v.log.Warn("could not save the pair's virtual IPs; retrying", "error", err)
			time.AfterFunc(saveRetryDelay, func() { v.saveAgain.Store(true) })
		}
	}()
}

// virtualService returns an instance's virtual addresses, with the ports of its database and its gate.
func virtualService(c config.Instance) (s vip.Service) {
	for _, p := range c.VIP.Prefixes() {
		s.Addresses = append(s.Addresses, p.Addr())
	}
	for _, listen := range []string{c.Listen(), c.Gate.Listen} {
		if _, port := resolver.SplitHostPort(listen); port != 0 {
			s.Ports = append(s.Ports, port)
		}
	}
	return s
}

// servesDirectClients reports whether the database needs its addresses. A lease is not enough: it comes before the
// promotion, and pools that reconnected in between would reach a read-only server. Status.Serving is too much: a
// primary that outlives its agent keeps its lease, but the next agent may wait long for the witness (rule R10).
func servesDirectClients(st lease.Status) bool {
	isPromoted := st.Engine.Running && st.Engine.Role == lease.RolePrimary && st.Op == lease.OpNone
	return st.Serving || (st.ServesFor != 0 && isPromoted)
}

// followRole adds missing addresses only while the database serves. Only the loop may call it.
func (v *virtualIPs) followRole(st lease.Status) {
	if v.clients == nil {
		return
	}
	serving := servesDirectClients(st)
	v.clients.SetRole(vip.Role{Pair: st.Pair, Partner: st.Peer.Host, Serving: serving})
	if serving == v.serving {
		return
	}
	v.serving = serving
	v.Postpone(!serving)
	if serving {
		v.adding.Store(true)
		v.running.Go(func() {
			_ = v.Await() // The keeper reports its failures.
			v.adding.Store(false)
			v.changed()
		})
	}
}

// closeAddresses leaves the addresses in place for the next agent process.
func (v *virtualIPs) closeAddresses() {
	v.Close()
	v.stop()
	v.running.Wait()
}

// DropAddresses removes the virtual IPs from this host. It is safe for concurrent use.
func (r *Router) DropAddresses(ctx context.Context) {
	if err := r.vip.Drop(); err != nil {
		r.o.Log.WarnContext(ctx, "could not remove the virtual IPs immediately", "error", err)
	}
}

// OpenAddresses takes over the virtual IPs.
func (r *Router) OpenAddresses(ctx context.Context, s *lease.State) {
	r.vip.openAddresses(ctx, r.o.Config, s)
}

// ExtendAddresses lets the virtual IPs stay for a write lease.
func (r *Router) ExtendAddresses(lease lease.Renew) { r.vip.Extend(lease) }

// AreAddressesBounded reports whether the virtual IPs would expire by themselves if this process hung.
func (r *Router) AreAddressesBounded() bool { return r.vip.Bounded() }

// UnmanageAddresses stops managing the virtual IPs of a removed pair.
func (r *Router) UnmanageAddresses() { r.vip.LetGo() }

// ClientTracker returns nil if the instance has no virtual IP.
func (r *Router) ClientTracker() *vip.Tracker { return r.vip.clients }
