package rpc

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// quotaRate configures a token bucket.
type quotaRate struct {
	burst     int
	perSecond rate.Limit
}

// enrollmentRate limits signing, which is expensive. Only callers with a valid token count.
func enrollmentRate() quotaRate { return quotaRate{burst: 20, perSecond: 2} }

// renewalRate limits renewals per host. An agent renews every few weeks and retries after minutes.
func renewalRate() quotaRate { return quotaRate{burst: 5, perSecond: 1.0 / 60} }

// refusalRate keeps one caller's refusals from flooding the history and the log.
func refusalRate() quotaRate { return quotaRate{burst: 20, perSecond: 1.0 / 10} }

// heartbeatRate limits heartbeats per host. An agent sends up to 200 a second on a session while hundreds of
// instances change, and twice that to a node that it reaches through two endpoints. The limit must be higher,
// because ending a session costs a primary its leases.
func heartbeatRate() quotaRate { return quotaRate{burst: 1000, perSecond: 500} }

// heartbeatBytesRate limits heartbeat bytes per host: the largest heartbeat every 50 ms (the shortest interval of any
// policy) on two sessions. An agent may exceed it briefly when all its instances change, and is then only delayed.
func heartbeatBytesRate() quotaRate { return quotaRate{burst: 64 * maxBeat, perSecond: 40 * maxBeat} }

// quota is a rate limiter with one token bucket per peer.
type quota struct {
	quotaRate

	mu      sync.Mutex
	buckets map[string]*rate.Limiter
	swept   time.Duration // time of the last eviction
}

// maxQuotas limits the peers that a quota tracks: anonymous clients can use any number of addresses.
const maxQuotas = 200_000

// take takes one token from a peer's bucket and reports whether there was one. now is the node's uptime.
func (q *quota) take(who string, now time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bucketLocked(who, now).AllowN(limiterTime(now), 1)
}

// wait takes cost tokens and returns how long the peer must wait. Debt is bounded by the burst, so that an agent
// does not wait forever after others have used up its host's quota.
func (q *quota) wait(who string, cost int, now time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	b, at := q.bucketLocked(who, now), limiterTime(now)
	return b.ReserveN(at, min(cost, q.burst, q.burst+int(b.TokensAt(at)))).DelayFrom(at)
}

func limiterTime(uptime time.Duration) time.Time { return time.Unix(0, int64(uptime)) }

// bucketLocked returns a peer's bucket, creating it if necessary.
func (q *quota) bucketLocked(who string, now time.Duration) *rate.Limiter {
	b := q.buckets[who]
	if b == nil {
		if len(q.buckets) >= maxQuotas && now > q.swept+time.Second {
			q.swept = now
			q.evictFullLocked(now)
		}
		if q.buckets == nil || len(q.buckets) >= maxQuotas {
			q.buckets = make(map[string]*rate.Limiter)
		}
		b = rate.NewLimiter(q.perSecond, q.burst)
		q.buckets[who] = b
	}
	return b
}

// evictFullLocked deletes full buckets, which are equivalent to new ones.
func (q *quota) evictFullLocked(now time.Duration) {
	for who, b := range q.buckets {
		if b.TokensAt(limiterTime(now)) >= float64(q.burst) {
			delete(q.buckets, who)
		}
	}
}

// counts limits concurrent use per key. The zero value is ready to use.
type counts struct {
	mu    sync.Mutex
	byKey map[string]int
}

// enter increments a key's count and returns true, unless the count has reached the limit.
func (c *counts) enter(who string, most int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[who] >= most {
		return false
	}
	if c.byKey == nil {
		c.byKey = make(map[string]int)
	}
	c.byKey[who]++
	return true
}

// leave decrements a key's count and deletes the key at zero.
func (c *counts) leave(who string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[who]--; c.byKey[who] <= 0 {
		delete(c.byKey, who)
	}
}
