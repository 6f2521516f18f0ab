package httpapi

import (
	"cmp"
	"fmt"
	"math/big"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
)

// defaultMaxPeerAge replaces two leases until the pair's policy is known.
const defaultMaxPeerAge = 5 * time.Second

// lagBytes returns this mirror's replay lag behind the position that the primary's agent last reported. The lag
// is unknown if that report is older than two leases or is for another timeline.
func (st InstanceStatus) lagBytes(now lease.Instant) (lag uint64, known bool) {
	mine := st.Status.Engine
	primary := st.Peer
	fresh := defaultMaxPeerAge
	if st.Lease > 0 {
		fresh = 2 * st.Lease
	}
	switch {
	case !st.isFollowing(), st.PeerAt == 0, now.Sub(st.PeerAt) > fresh:
		return 0, false
	case !primary.Running, primary.Role != lease.RolePrimary:
		return 0, false
	case mine.Timeline == 0, mine.Timeline != primary.Timeline:
		return 0, false
	case mine.Replayed >= primary.Position:
		return 0, true // the local health check is newer than the partner's report
	}
	return primary.Position - mine.Replayed, true
}

// lagTime returns an upper bound for the age of the data that readers see. It grows while the primary's agent is
// unreachable.
func (st InstanceStatus) lagTime(now lease.Instant) (lag time.Duration, known bool) {
	if !st.isFollowing() || st.ReplayedUntil == 0 {
		return 0, false
	}
	return now.Sub(st.ReplayedUntil), true
}

// lagLimit is how far behind a mirror or a replica may be. The zero value sets no limit.
type lagLimit struct {
	bytes uint64
	set   bool          // bytes is a limit
	age   time.Duration // 0: no limit
}

// allowsLag reports whether a lag is within the limit in bytes. An unknown lag exceeds any limit.
func (l lagLimit) allowsLag(lag uint64, known bool) bool { return !l.set || (known && lag <= l.bytes) }

// isWithin reports whether the database replicates within the limit. A delayed replica needs a limit in time above its
// delay. It would otherwise enter a pool of current copies whenever little is written.
func (st InstanceStatus) isWithin(l lagLimit, now lease.Instant) bool {
	if !st.isFollowing() || !l.allowsLag(st.lagBytes(now)) {
		return false
	}
	if l.age == 0 {
		return st.Delay == 0
	}
	lag, known := st.lagTime(now)
	return known && lag <= l.age && st.Delay < l.age
}

// parseLimits reads the values of the lag parameter. The first limit in bytes and the first in time both apply.
func parseLimits(values []string) (limit lagLimit, err error) {
	for _, s := range values {
		if age, err := time.ParseDuration(s); err == nil && age > 0 {
			limit.age = cmp.Or(limit.age, age)
			continue
		}
		size, err := parseLag(s)
		if err != nil {
			return lagLimit{}, err
		}
		if !limit.set {
			limit.bytes = size.bytes
			limit.set = true
		}
	}
	return limit, nil
}

// parseLag reads bytes, with or without a unit: 1048576, 1MB (a million bytes), 16MiB.
func parseLag(s string) (lagLimit, error) {
	units := []struct {
		name  string
		bytes int64
	}{
		{"kib", 1 << 10}, {"mib", 1 << 20}, {"gib", 1 << 30}, {"tib", 1 << 40},
		{"kb", 1e3}, {"mb", 1e6}, {"gb", 1e9}, {"tb", 1e12}, {"b", 1}, {"", 1},
	}
	number := strings.TrimRight(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
	unit := strings.ToLower(s[len(number):])
	digits := number != "" && len(number) <= 20 && strings.Trim(number, "0123456789") == ""
	for _, u := range units {
		if !digits || u.name != unit {
			continue
		}
		n, _ := new(big.Int).SetString(number, 10)
		n.Mul(n, big.NewInt(u.bytes))
		if n.IsUint64() {
			return lagLimit{bytes: n.Uint64(), set: true}, nil
		}
	}
	return lagLimit{}, fmt.Errorf(
		"lag (%.40q) must be bytes, with or without a unit: 1048576, 1MB, 16MiB; or a positive time: 5s", s)
}
