package timing

import (
	"cmp"
	"fmt"
	"time"
)

// Defaults that all profiles share.
const (
	DefaultReleaseTimeout = 30 * time.Second
	DefaultPromoteTimeout = time.Minute
	DefaultTarget         = 5 * time.Minute // RTO and RPO
	DefaultSpareAfter     = 5 * time.Minute
	// DefaultMirrorLagTimeout is how long commits wait for a mirror that is behind but advances.
	DefaultMirrorLagTimeout = 30 * time.Second
)

// Limits and special values of [Timeouts]. Package pair explains them.
const (
	MinimumGuard            = 200 * time.Millisecond
	MaximumLease            = 5 * time.Minute
	SpareOff                = time.Duration(-1)
	MaximumSpareAfter       = 30 * 24 * time.Hour
	MaximumMirrorLagTimeout = time.Hour
	MinimumSiteLimit        = 15 * time.Second
	MaximumSiteLimit        = 5 * time.Minute
	// siteLimitLeases leaves a primary time to disarm: the last lease of the limit is reserved for its watchdog.
	siteLimitLeases = 5
)

// Timeouts holds the durations of a pair's policy, so that the witness and its clients check them alike.
type Timeouts struct {
	Heartbeat, Lease, Guard                       time.Duration
	MirrorTimeout, ReleaseTimeout, PromoteTimeout time.Duration
	RTO, RPO, SpareAfter, SiteLimit               time.Duration
	MirrorLagTimeout                              time.Duration // 0: the default
}

// Validate returns one message for each violated constraint. If it returns nil, the safety argument holds.
func (t Timeouts) Validate() []string {
	var bad []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	check(t.Heartbeat >= 50*time.Millisecond, "heartbeat (%v) must be at least 50ms", t.Heartbeat)
	// Check the bounds first, because the calculations below could overflow without them.
	check(t.Lease > 0 && t.Lease <= MaximumLease, "lease (%v) must be at most %v", t.Lease, MaximumLease)
	if len(bad) > 0 {
		return bad
	}
	check(t.Guard >= MinimumGuard, "guard (%v) must be at least %v, the time a fence may need",
		t.Guard, MinimumGuard)
	check(t.Guard-MinimumGuard >= t.Lease/50,
		"guard (%v) must be at least 2 %% of lease (%v) longer than %v: clock rates may differ by 1 %% each way",
		t.Guard, t.Lease, MinimumGuard)
	check((t.Lease-t.Guard)/3 >= t.Heartbeat,
		"lease (%v) must be at least three heartbeats (%v each) plus the guard (%v), so that two lost messages do not "+
			"stop the primary",
		t.Lease, t.Heartbeat, t.Guard)
	check(t.MirrorTimeout >= t.Heartbeat, "mirror_timeout (%v) must be at least one heartbeat (%v)",
		t.MirrorTimeout, t.Heartbeat)
	check(t.MirrorLagTimeout == 0 || (t.MirrorLagTimeout >= time.Second && t.MirrorLagTimeout <= MaximumMirrorLagTimeout),
		"mirror_lag_timeout (%v) must be between 1s and 1h", t.MirrorLagTimeout)
	check(t.ReleaseTimeout >= time.Second, "release_timeout (%v) must be at least 1s", t.ReleaseTimeout)
	check(t.PromoteTimeout >= time.Second, "promote_timeout (%v) must be at least 1s", t.PromoteTimeout)
	check(t.RTO >= t.Lease, "rto (%v) must be at least lease (%v): a failover waits for the lease to expire",
		t.RTO, t.Lease)
	check(t.RPO >= time.Second, "rpo (%v) must be at least 1s", t.RPO)
	spareAfter := cmp.Or(t.SpareAfter, DefaultSpareAfter)
	check(t.SpareAfter == SpareOff || (spareAfter >= t.Lease && t.SpareAfter <= MaximumSpareAfter),
		"spare-after (%v) must be off, or between the lease (%v) and 30 days", t.SpareAfter, t.Lease)
	if t.SiteLimit != 0 {
		check(t.SiteLimit >= MinimumSiteLimit && t.SiteLimit <= MaximumSiteLimit,
			"site-failover (%v) must be off, or between %v and %v", t.SiteLimit, MinimumSiteLimit, MaximumSiteLimit)
		check(t.SiteLimit >= siteLimitLeases*t.Lease, "site-failover (%v) must be at least %d leases of %v",
			t.SiteLimit, siteLimitLeases, t.Lease)
		check(t.SiteLimit <= t.RPO, "site-failover (%v) must not exceed the rpo (%v)", t.SiteLimit, t.RPO)
	}
	return bad
}
