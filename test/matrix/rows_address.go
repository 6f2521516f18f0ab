package main

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
)

// addressRows returns faults under clients that use only the pair's virtual address.
func addressRows() []row {
	byAddress := func(r row) row {
		r.flag, r.name, r.touches = "address-"+r.flag, r.name+"; clients use the VIP", nil
		r.lab, r.clients, r.cuts, r.check = lab{Address: true}, (*fleet.Pair).VIPClients, false, oneOwner
		return r
	}
	var list []row
	for _, r := range append(hostRows(), agentRows()...) {
		if r.flag == "isolated" || r.flag == "agent-down" || r.flag == "agent-freeze" {
			list = append(list, byAddress(r))
		}
	}
	pooled := byAddress(switchoverRows()[0])
	pooled.flag, pooled.name = "pgbouncer-switchover", "switchover; pgbench (8 sessions) behind PgBouncer"
	pooled.lab.Bouncer, pooled.clients, pooled.check, pooled.pooled = true, nil, checkPooled, 8
	return append(list, byAddress(switchoverRows()[0]), pooled)
}

// pooledLimit is how long a client behind PgBouncer may wait for a planned change.
const pooledLimit = time.Second

// checkPooled checks that clients behind PgBouncer wait and that no transaction fails.
func checkPooled(ctx context.Context, r *run) {
	_ = clock.Sleep(ctx, 2*time.Second) // pgbench flushes its log only periodically
	made, longest, failed, err := r.pooled.Stop()
	if err != nil || failed != "" {
		r.addFailure("transactions behind PgBouncer failed: %s (%v)", failed, err)
	}
	if longest > pooledLimit*time.Duration(r.slack) {
		r.addFailure("a transaction behind PgBouncer took %v", longest)
	}
	r.addNote("behind PgBouncer: %d transactions, the longest took %v", made, longest.Round(time.Millisecond))
}

// ownersOverlap is for how long after the end of a lease two hosts may have the address: the kernel counts in seconds.
const ownersOverlap = time.Second

// oneOwner checks that the VIP expires with the lease, whatever happened to the agent. In a switchover it must be
// removed before the new primary adds it.
func oneOwner(_ context.Context, r *run) {
	spans := r.owners.Stop()
	lease := r.before.GetPolicy().GetLease().AsDuration()
	limit := r.began.Add(lease + ownersOverlap)
	if r.repaired.Sub(r.began) < lease { // no lease had to expire
		limit = r.began
	}
	var lost, taken time.Time
	for _, s := range spans {
		switch {
		case s.Host == r.primary.Name && !s.From.After(r.began):
			lost = s.Until
		case s.Host == r.mirror.Name && taken.IsZero():
			taken = s.From
		}
	}
	if lost.IsZero() || taken.IsZero() {
		r.addFailure("the address did not move from %s to %s: %v", r.primary.Name, r.mirror.Name, spans)
		return
	}
	if taken.Before(lost) && lost.After(limit) {
		r.addFailure("%s and %s both had the address for %v, until %v after the fault", r.primary.Name, r.mirror.Name,
			lost.Sub(taken).Round(time.Millisecond), lost.Sub(r.began).Round(time.Millisecond))
	}
	r.addNote("%s had the address until %v after the fault, %s from %v on", r.primary.Name,
		lost.Sub(r.began).Round(10*time.Millisecond), r.mirror.Name, taken.Sub(r.began).Round(10*time.Millisecond))
	var last, longest time.Duration
	for _, a := range r.clients.Answers() {
		if at := a.At.Sub(r.began); a.Client.Name == fleet.ByAddress && !a.Client.Brief && at > 0 {
			longest, last = max(longest, at-last), at
		}
	}
	if last == 0 {
		r.addFailure("no client was served by the address")
	}
	r.addNote("longest pause of a client that knows only the address: %v", longest.Round(time.Millisecond))
}
