package pair

import (
	"cmp"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/protocol/timing"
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
	Health     HealthPolicy
	// DisposableTables are the unlogged tables that planned operations may empty, as the operator has written them:
	// DATABASE.SCHEMA.TABLE, separated by commas, where * matches any text.
	DisposableTables string
}

// HealthPolicy holds the settings for hosts that are alive but slow. The zero value is the default.
type HealthPolicy struct {
	// LeaveSick makes the witness switch over from a primary whose disk is sick.
	LeaveSick bool
	// MirrorLagTimeout is how long commits wait for a mirror that is behind but advances; 0: the default.
	MirrorLagTimeout time.Duration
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
	DefaultSpareAfter = timing.DefaultSpareAfter
	SpareOff          = timing.SpareOff
	MaximumSpareAfter = timing.MaximumSpareAfter
	MinimumSiteLimit  = timing.MinimumSiteLimit
	MaximumSiteLimit  = timing.MaximumSiteLimit
)

// SpareTimeout returns SpareAfter with the default filled in.
func (p Protection) SpareTimeout() time.Duration { return cmp.Or(p.SpareAfter, DefaultSpareAfter) }

// Targets are a pair's recovery objectives. Missing one causes an event, but affects no decision.
type Targets struct {
	RTO time.Duration // the longest acceptable write downtime
	RPO time.Duration // the longest acceptable time span of lost acknowledged commits
}

// DefaultTargets returns the targets that apply if none are configured.
func DefaultTargets() Targets { return Targets{RTO: timing.DefaultTarget, RPO: timing.DefaultTarget} }

// timingProfiles returns the profiles described in docs/reference/timing.md.
func timingProfiles() map[string]Policy {
	policies := map[string]Policy{}
	for _, p := range timing.Profiles() {
		policies[p.Name] = Policy{
			Profile: p.Name, Heartbeat: p.Heartbeat, Lease: p.Lease, Guard: p.Guard, MirrorTimeout: p.MirrorTimeout,
			ReleaseTimeout: timing.DefaultReleaseTimeout, PromoteTimeout: timing.DefaultPromoteTimeout,
			Targets: DefaultTargets(),
		}
	}
	return policies
}

// ProfileOf returns the name of the timing profile that has these durations, if there is one.
func ProfileOf(p Policy) (string, bool) {
	p.Preference = Preference{}
	p.Sites = Sites{}
	p.Health = HealthPolicy{}
	p.DisposableTables = ""
	for name, profile := range timingProfiles() {
		p.Profile = name
		p.Targets = profile.Targets
		p.Drills = profile.Drills
		p.Protection = Protection{}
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
// up to 200 ms on a busy host.
const MinimumGuard = timing.MinimumGuard

// MaximumLease limits the lease, and with it every wait that safety requires.
const MaximumLease = timing.MaximumLease

// Validate returns one message for each violated constraint. If it returns nil, the safety argument holds.
func (p Policy) Validate() []string {
	bad := timing.Timeouts{
		Heartbeat: p.Heartbeat, Lease: p.Lease, Guard: p.Guard,
		MirrorTimeout: p.MirrorTimeout, ReleaseTimeout: p.ReleaseTimeout, PromoteTimeout: p.PromoteTimeout,
		RTO: p.RTO, RPO: p.RPO, SpareAfter: p.SpareAfter, SiteLimit: p.SiteLimit,
		MirrorLagTimeout: p.Health.MirrorLagTimeout,
	}.Validate()
	if wrong := p.Drills.validate(); wrong != "" {
		bad = append(bad, wrong)
	}
	return bad
}

// chooseRemedy returns what to do about an invalid policy. A profile changes only the timeouts that it names.
func (p Policy) chooseRemedy() string {
	p.Health.MirrorLagTimeout = 0
	if p.Validate() == nil {
		return "choose another --mirror-lag-timeout"
	}
	p.SiteLimit = 0
	if p.Validate() == nil {
		return "choose a --site-failover that fits the lease and the rpo, or off"
	}
	p.SpareAfter = SpareOff
	if p.Validate() == nil {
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
