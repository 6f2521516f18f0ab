package routing

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/routing/pooler"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// Options are what the routes of one database depend on.
type Options struct {
	Host     string
	Config   config.Instance
	Engine   engine.Engine
	Names    *resolver.Resolver
	Clock    func() lease.Instant
	NewAlarm func() clock.Alarm[lease.Instant]
	Log      *slog.Logger
	Started  lease.Instant // when the agent started

	Hooks *hook.Runner
	// UnroutedPath names the file that records unfinished primary hooks. It is empty if the host has no hooks.
	UnroutedPath string
	// GateCheckedPath names the file that records that the gate lends no login.
	GateCheckedPath string
	// PausedPath names the file that records a PAUSE of PgBouncer.
	PausedPath string
	// AddressPath names the file that records the pair's virtual IPs.
	AddressPath string

	// Post sends an event to the loop. PostAndWait returns after the loop has handled it.
	Post        func(lease.Event)
	PostAndWait func(ctx context.Context, ev lease.Event) error
	// OnChange is called from the background when there is something new to report.
	OnChange func()
}

// Router holds the routes of one database. The loop owns it, unless a method says otherwise.
type Router struct {
	o        Options
	gate     gateRouter
	vip      virtualIPs
	pools    *pooler.Poolers
	hooks    hookNotifier
	topology topology
	peer     partnerStatus

	// closing is set from the start of fencing until the next lease, so that no endpoint, gate or partner routes
	// clients here meanwhile.
	closing   atomic.Bool
	accepting bool // acceptsClients at the previous update

	localData     *localDataChecker                    // what a handover would discard
	stage         atomic.Int32                         // of the planned handover in progress
	cut           atomic.Pointer[protocol.SessionsCut] // by the last handover; nil if unknown
	pausesPoolers bool                                 // see announcePause
	begun         protocol.Epoch                       // the latest epoch seen by resumePoolers

	resume resumption
	// suspended applies rule R30 to the gate's inherited sessions alone. It is nil if none are waiting.
	suspended *lease.Withholder
}

// New returns a router that has changed no route yet. Call Restore if the instance has a pair, and then OpenAddresses.
func New(ctx context.Context, o Options) *Router {
	return &Router{
		o: o, gate: gateRouter{dns: o.Names}, hooks: newHookNotifier(o), topology: newTopology(o.Host, o.Engine),
		vip:   virtualIPs{log: o.Log, clock: o.Clock, newAlarm: o.NewAlarm, changed: o.OnChange, savedPath: o.AddressPath},
		pools: pooler.New(ctx, o.Config.PgBouncer, o.PausedPath, o.Log),
		localData: newLocalDataChecker(localDataOptions{
			Engine: o.Engine, Clock: o.Clock, Log: o.Log, Post: o.Post, OnChange: o.OnChange,
		}),
	}
}

// Restore continues with the role that the previous agent process had announced.
func (r *Router) Restore(s *lease.State, mark lease.Mark, now lease.Instant) {
	r.begun, r.resume = s.File.Epoch, newResumption(s, now)
	r.hooks.restoreState(s.File, mark, now)
}

// Close leaves the routes in place for the next agent process.
func (r *Router) Close() {
	r.vip.closeAddresses()
	r.pools.Close()
	r.localData.Close()
}

// pairFile returns nil if the instance is in no pair.
func pairFile(s *lease.State) *lease.File {
	if s.File.Pair == "" {
		return nil
	}
	return &s.File
}

// Update must follow every event. It reports whether the partners must be told at once, because clients wait there.
func (r *Router) Update(ctx context.Context, s *lease.State, st lease.Status, now lease.Instant) (tellPartners bool) {
	r.localData.Update(ctx, s, now)
	r.vip.followRole(st)
	r.routeClients(s, st, now)
	r.hooks.notifyChanges(pairFile(s), st)
	r.hooks.retryPrimaryHooks(ctx, pairFile(s), st)
	wasAccepting := r.accepting
	r.accepting = r.acceptsClients(st)
	if !r.vip.adding.Load() { // A pooler that connects too early repeats its SYN only after a second.
		r.resumePoolers(ctx, s, st)
	}
	r.resumeAbandonedPoolers(ctx, s, now)
	return r.announcePause(st) || r.accepting != wasAccepting
}

// acceptsClients reports whether new clients should be routed to this host.
func (r *Router) acceptsClients(st lease.Status) bool {
	return st.Serving && !r.hasReachedStage(st, stopping) && !r.closing.Load()
}

// MarkClosing stops announcing this host to clients until the next lease. It is safe for concurrent use.
func (r *Router) MarkClosing() { r.closing.Store(true) }

// ClearClosing undoes MarkClosing.
func (r *Router) ClearClosing() { r.closing.Store(false) }

// IsClosing reports whether the database has been fenced since its last lease.
func (r *Router) IsClosing() bool { return r.closing.Load() }

// SetFenceReason records what the next fenced hook is told.
func (r *Router) SetFenceReason(why string) { r.hooks.fenceReason = why }

// LeavePair forgets the other hosts of a removed pair, and resumes the poolers, which nothing else would.
func (r *Router) LeavePair() {
	r.SetFile(lease.File{})
	r.pools.Resume()
}

// AddToReport fills in what a heartbeat says about routes.
func (r *Router) AddToReport(report *link.PairReport) {
	report.Addresses, report.SessionsCut = r.vip.Show(), r.sessionsCut()
	report.GateAddress, report.GateSessions = r.gate.address, r.gate.countSessions()
	report.LocalData = r.localData.Result()
}
