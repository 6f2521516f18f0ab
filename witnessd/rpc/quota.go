package rpc

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// quotaRate bounds how often something is done: at first many times at once, then perSecond.
type quotaRate struct {
	burst     int
	perSecond rate.Limit
}

// What one peer can make a node do, beside what a single message costs. Honest peers are far from all of them.

// enrolmentRate: signing is work. Only the holder of a token that is good gets so far.
func enrolmentRate() quotaRate { return quotaRate{burst: 20, perSecond: 2} }

// renewalRate: an agent renews once in weeks, and tries again after minutes.
func renewalRate() quotaRate { return quotaRate{burst: 5, perSecond: 1.0 / 60} }

// refusalRate: refusals are written down, but must not push everything else out of the history or the log.
func refusalRate() quotaRate { return quotaRate{burst: 20, perSecond: 1.0 / 10} }

// heartbeatRate is one host's. An agent leaves 5 ms between two heartbeats, so it sends up to 200 a second on a session
// while hundreds of instances change at once, and twice that to a node that it reaches by two endpoints. The rate must
// be above that: a session that is ended costs a primary its leases.
func heartbeatRate() quotaRate { return quotaRate{burst: 1000, perSecond: 500} }

// beatBytesRate is one host's, in bytes of heartbeats: the largest every 50 ms, which is as often as a policy may want,
// on two sessions. An agent whose instances all change at once can be above it for a moment, and only has to wait.
func beatBytesRate() quotaRate { return quotaRate{burst: 64 * maxBeat, perSecond: 40 * maxBeat} }

// quota is one rate for each of many peers.
type quota struct {
	quotaRate

	mu    sync.Mutex
	of    map[string]*rate.Limiter
	swept time.Duration // when it was looked for those that can be forgotten
}

// maxQuotas bounds how many peers a quota remembers: strangers can have as many addresses as they like.
const maxQuotas = 200_000

// take says whether a peer may once more. now is the time since the node's start.
func (q *quota) take(who string, now time.Duration) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bucket(who, now).AllowN(limiterTime(now), 1)
}

// wait says how long a peer has to wait with something of that cost. Debt is bounded by the burst: an agent that
// comes after others have used up the quota of its host must not wait forever.
func (q *quota) wait(who string, cost int, now time.Duration) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	b, at := q.bucket(who, now), limiterTime(now)
	return b.ReserveN(at, min(cost, q.burst, q.burst+int(b.TokensAt(at)))).DelayFrom(at)
}

func limiterTime(uptime time.Duration) time.Time { return time.Unix(0, int64(uptime)) }

// bucket is a peer's. Called with mu held.
func (q *quota) bucket(who string, now time.Duration) *rate.Limiter {
	b := q.of[who]
	if b == nil {
		if len(q.of) >= maxQuotas && now > q.swept+time.Second {
			q.swept = now
			q.forget(now)
		}
		if q.of == nil || len(q.of) >= maxQuotas {
			q.of = make(map[string]*rate.Limiter)
		}
		b = rate.NewLimiter(q.perSecond, q.burst)
		q.of[who] = b
	}
	return b
}

// forget lets go of those whose bucket is full again: they are as good as new.
func (q *quota) forget(now time.Duration) {
	for who, b := range q.of {
		if b.TokensAt(limiterTime(now)) >= float64(q.burst) {
			delete(q.of, who)
		}
	}
}

// counts are how many of something there are of each of many. The zero value has none.
type counts struct {
	mu sync.Mutex
	of map[string]int
}

// enter counts one more, unless there are as many as may be.
func (c *counts) enter(who string, most int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[who] >= most {
		return false
	}
	if c.of == nil {
		c.of = make(map[string]int)
	}
	c.of[who]++
	return true
}

// leave counts one off, and forgets whoever has none.
func (c *counts) leave(who string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[who]--; c.of[who] <= 0 {
		delete(c.of, who)
	}
}
