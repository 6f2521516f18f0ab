package limits

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// Rate configures a token bucket.
type Rate struct {
	Burst     int
	PerSecond rate.Limit
}

// Quota is a rate limiter with one token bucket per peer.
type Quota struct {
	Rate

	mu      sync.Mutex
	buckets map[string]*rate.Limiter
	swept   time.Duration // time of the last eviction
}

// maxQuotas limits the peers that a quota tracks: anonymous clients can use any number of addresses.
const maxQuotas = 200_000

// Allow takes one token from a peer's bucket and reports whether there was one. now is the node's uptime.
func (q *Quota) Allow(who string, now time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bucketLocked(who, now).AllowN(limiterTime(now), 1)
}

// Reserve takes cost tokens and returns how long the peer must wait. Debt is bounded by the burst, so that an agent
// does not wait forever after others have used up its host's quota.
func (q *Quota) Reserve(who string, cost int, now time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.bucketLocked(who, now)
	at := limiterTime(now)
	return b.ReserveN(at, min(cost, q.Burst, q.Burst+int(b.TokensAt(at)))).DelayFrom(at)
}

func limiterTime(uptime time.Duration) time.Time { return time.Unix(0, int64(uptime)) }

// bucketLocked returns a peer's bucket, creating it if necessary.
func (q *Quota) bucketLocked(who string, now time.Duration) *rate.Limiter {
	b := q.buckets[who]
	if b == nil {
		if len(q.buckets) >= maxQuotas && now > q.swept+time.Second {
			q.swept = now
			q.evictFullLocked(now)
		}
		if q.buckets == nil || len(q.buckets) >= maxQuotas {
			q.buckets = make(map[string]*rate.Limiter)
		}
		b = rate.NewLimiter(q.PerSecond, q.Burst)
		q.buckets[who] = b
	}
	return b
}

// evictFullLocked deletes full buckets, which are equivalent to new ones.
func (q *Quota) evictFullLocked(now time.Duration) {
	for who, b := range q.buckets {
		if b.TokensAt(limiterTime(now)) >= float64(q.Burst) {
			delete(q.buckets, who)
		}
	}
}

// Counter limits concurrent use per key. The zero value is ready to use.
type Counter struct {
	mu    sync.Mutex
	byKey map[string]int
}

// Acquire increments a key's count and returns true, unless the count has reached the limit.
func (c *Counter) Acquire(who string, most int) bool {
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

// Release decrements a key's count and deletes the key at zero.
func (c *Counter) Release(who string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byKey[who]--
	if c.byKey[who] <= 0 {
		delete(c.byKey, who)
	}
}
