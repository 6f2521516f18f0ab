package pair

import (
	"cmp"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/timing"
)

// Policy holds the settings that an administrator chooses for a pair. Its durations define the protocol's timing,
// and Validate rejects combinations that would break the rules (docs/internals/rules.md).
type Policy struct {
	Profile string // the name of the timing profile, or "custom"

	// Heartbeat is the interval at which an agent reports and renews its leases.
	Heartbeat time.Duration
	// Lease is the length of each granted lease.
	Lease time.Duration
	// Guard is the safety margin at the end of a lease, during which the holder no longer serves.
	Guard time.Duration
	// MirrorTimeout is how long commits wait for an unresponsive mirror before the primary requests Expose.
	MirrorTimeout time.Duration
	// ReleaseTimeout bounds a procedure's wait for the primary to stop and release.
	ReleaseTimeout time.Duration
	// PromoteTimeout bounds a procedure's wait for the new primary to serve.
	PromoteTimeout time.Duration

	Targets
	Drills Window
	Protection
	Preference Preference
	Sites      Sites
}

// Preference names the host that should be the primary. It has no effect on a failover.
type Preference struct {
	Host   HostID // empty: any
	Window string // when to switch back to Host, as the operator has written it; empty: never
}

// Protection holds the settings for the loss of a mirror or a site. The zero value is the default.
type Protection struct {
	// Strict makes commits wait for a mirror however long that takes (rule R26).
	Strict bool
	// SpareAfter is how long the mirror may be gone before a spare replaces it; 0: DefaultSpareAfter; SpareOff: forever.
	SpareAfter time.Duration
	// SiteLimit is the most that an automatic site failover may lose; 0: there is none (rule R23).
	SiteLimit time.Duration
}

// Values and limits of Protection.
const (
	DefaultSpareAfter = 5 * time.Minute
	SpareOff          = time.Duration(-1)
	MaximumSpareAfter = 30 * 24 * time.Hour
	MinimumSiteLimit  = 15 * time.Second
	MaximumSiteLimit  = 5 * time.Minute
	// siteLimitLeases leaves a primary time to disarm: the last lease of the limit is reserved for its watchdog.
	siteLimitLeases = 5
)

// SpareTimeout returns SpareAfter with the default filled in.
func (p Protection) SpareTimeout() time.Duration { return cmp.Or(p.SpareAfter, DefaultSpareAfter) }

// Targets are a pair's recovery objectives. Missing one causes an event, but affects no decision.
type Targets struct {
	RTO time.Duration // the longest acceptable write downtime
	RPO time.Duration // the longest acceptable time span of lost acknowledged commits
}

// DefaultTargets returns the targets that apply if none are configured.
func DefaultTargets() Targets { return Targets{RTO: 5 * time.Minute, RPO: 5 * time.Minute} }

// timingProfiles returns the profiles described in docs/reference/timing.md.
func timingProfiles() map[string]Policy {
	policies := map[string]Policy{}
	for _, p := range timing.Profiles() {
		policies[p.Name] = Policy{
			Profile: p.Name, Heartbeat: p.Heartbeat, Lease: p.Lease, Guard: p.Guard, MirrorTimeout: p.MirrorTimeout,
			ReleaseTimeout: 30 * time.Second, PromoteTimeout: 60 * time.Second, Targets: DefaultTargets(),
		}
	}
	return policies
}

// ProfileOf returns the name of the timing profile that has these durations, if there is one.
func ProfileOf(p Policy) (string, bool) {
	p.Preference, p.Sites = Preference{}, Sites{}
	for name, profile := range timingProfiles() {
		p.Profile, p.Targets, p.Drills, p.Protection = name, profile.Targets, profile.Drills, Protection{}
		if p == profile {
			return name, true
		}
	}
	return "", false
}

// DefaultPolicy returns the profile "default".
func DefaultPolicy() Policy { return timingProfiles()["default"] }

// ProfilePolicy returns the timing profile of that name.
func ProfilePolicy(name string) (Policy, bool) {
	p, ok := timingProfiles()[name]
	return p, ok
}

// MinimumGuard is the shortest guard that the engine-level fence can keep: killing a database server takes
// up to 200 ms on a busy host (measured, docs/reference/timing.md).
const MinimumGuard = 200 * time.Millisecond

// MaximumLease limits the lease, and with it every wait that safety requires.
const MaximumLease = 5 * time.Minute

// Validate returns one message for each violated constraint. If it returns nil, the safety argument holds.
func (p Policy) Validate() []string {
	var bad []string
	check := func(ok bool, format string, args ...any) {
		if !ok {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	check(p.Heartbeat >= 50*time.Millisecond, "heartbeat (%v) must be at least 50ms", p.Heartbeat)
	// Check the bounds first, because the calculations below could overflow without them.
	check(p.Lease > 0 && p.Lease <= MaximumLease, "lease (%v) must be at most %v", p.Lease, MaximumLease)
	if len(bad) > 0 {
		return bad
	}
	check(p.Guard >= MinimumGuard, "guard (%v) must be at least %v, the time a fence may need",
		p.Guard, MinimumGuard)
	check(p.Guard-MinimumGuard >= p.Lease/50,
		"guard (%v) must be at least 2 %% of lease (%v) longer than %v: clock rates may differ by 1 %% each way",
		p.Guard, p.Lease, MinimumGuard)
	check((p.Lease-p.Guard)/3 >= p.Heartbeat,
		"lease (%v) must be at least three heartbeats (%v each) plus the guard (%v), so that two lost messages do not "+
			"stop the primary",
		p.Lease, p.Heartbeat, p.Guard)
	check(p.MirrorTimeout >= p.Heartbeat, "mirror_timeout (%v) must be at least one heartbeat (%v)",
		p.MirrorTimeout, p.Heartbeat)
	check(p.ReleaseTimeout >= time.Second, "release_timeout (%v) must be at least 1s", p.ReleaseTimeout)
	check(p.PromoteTimeout >= time.Second, "promote_timeout (%v) must be at least 1s", p.PromoteTimeout)
	check(p.RTO >= p.Lease, "rto (%v) must be at least lease (%v): a failover waits for the lease to expire",
		p.RTO, p.Lease)
	check(p.RPO >= time.Second, "rpo (%v) must be at least 1s", p.RPO)
	check(p.SpareAfter == SpareOff || p.SpareTimeout() >= p.Lease && p.SpareAfter <= MaximumSpareAfter,
		"spare-after (%v) must be off, or between the lease (%v) and 30 days", p.SpareAfter, p.Lease)
	if p.SiteLimit != 0 {
		check(p.SiteLimit >= MinimumSiteLimit && p.SiteLimit <= MaximumSiteLimit,
			"site-failover (%v) must be off, or between %v and %v", p.SiteLimit, MinimumSiteLimit, MaximumSiteLimit)
		check(p.SiteLimit >= siteLimitLeases*p.Lease, "site-failover (%v) must be at least %d leases of %v",
			p.SiteLimit, siteLimitLeases, p.Lease)
		check(p.SiteLimit <= p.RPO, "site-failover (%v) must not exceed the rpo (%v)", p.SiteLimit, p.RPO)
	}
	wrong := p.Drills.validate()
	check(wrong == "", "%s", wrong)
	return bad
}

// chooseRemedy returns what to do about an invalid policy. A profile does not change the settings of Protection.
func (p Policy) chooseRemedy() string {
	if p.SiteLimit = 0; p.Validate() == nil {
		return "choose a --site-failover that fits the lease and the rpo, or off"
	}
	if p.SpareAfter = SpareOff; p.Validate() == nil {
		return "choose another --spare-after, or off"
	}
	return "choose a profile: " + timing.ProfileNames
}

// describeSettings is stored in the history; see [Record.Apply].
func (p Protection) describeSettings() string {
	return fmt.Sprintf("strict %s, spare after %s, site failover %s", either(p.Strict, "on", "off"),
		either(p.SpareAfter == SpareOff, "off", p.SpareTimeout().String()),
		either(p.SiteLimit == 0, "off", p.SiteLimit.String()))
}
