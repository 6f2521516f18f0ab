package vip

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

const (
	// soleLifetime is the address lifetime of a primary that needs no lease. It is long, so that a dead agent does not
	// soon cut off a healthy primary, but finite, because an operator may force a failover away from an
	// unreachable host.
	soleLifetime = 10 * time.Minute
	// soleRefreshInterval is how often that lifetime is refreshed.
	soleRefreshInterval = time.Minute
	// minRemaining is the least remaining lease time for which an address is extended. The kernel's minimum
	// lifetime is one second. A slow renewal under the profile lan leaves little more than this.
	minRemaining = 300 * time.Millisecond
	// refreshMargin is how long before expiry an address is refreshed if its lifetime is shorter than the lease.
	refreshMargin = 250 * time.Millisecond
)

// lifetime returns the address lifetime to set now, or 0 if too little of the lease is left. It rounds to
// seconds, so the address expires at most half a second after r.Until, or 0.7 s if less than half a second was left.
func lifetime(r lease.Renew, now lease.Instant) time.Duration {
	if r.Endless {
		return soleLifetime
	}
	left := r.Until.Sub(now)
	if left < minRemaining {
		return 0
	}
	return max(time.Second, left.Round(time.Second))
}

// nextRefresh returns when a lifetime set at the given instant must be revisited, unless a renewal arrives first.
func nextRefresh(r lease.Renew, given lease.Instant, life time.Duration) lease.Instant {
	if r.Endless {
		return given.Add(soleRefreshInterval)
	}
	// With less than half a second left, another second would mostly lie beyond the lease.
	if end := given.Add(life); end.Add(refreshMargin) <= r.Until {
		return end.Add(-refreshMargin)
	}
	return r.Until
}
