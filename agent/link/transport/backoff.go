package transport

import (
	"math/rand/v2"
	"time"
)

// Reconnect delays.
const (
	MinDelay = 50 * time.Millisecond
	MaxDelay = 2 * time.Second
	// RefusedDelay applies after a refusal, which only an operator or a restart can fix.
	RefusedDelay = 2 * time.Second
	// NotPartnerDelay applies if the partner does not know the pair yet. Its next heartbeat will fix that.
	NotPartnerDelay = 500 * time.Millisecond
	// MinStableTime is how long a connection must last to reset the backoff, so that a peer which accepts and
	// drops every connection is not hammered.
	MinStableTime = 2 * time.Second
)

// RetryBackoff is an exponential backoff with jitter, so that many agents do not reconnect at once.
type RetryBackoff struct{ Failures int }

// NextDelay counts a failure and returns the wait before the next attempt.
func (p *RetryBackoff) NextDelay(settled, refused bool) time.Duration {
	if settled {
		p.Failures = 0
	}
	p.Failures++
	if refused {
		return RefusedDelay + rand.N(RefusedDelay/4)
	}
	longest := MaxDelay
	if doublings := p.Failures; doublings < 10 {
		longest = min(MaxDelay, MinDelay<<doublings)
	}
	return longest/2 + rand.N(longest/2)
}

// HasFired reports whether a timer's channel has fired. A nil channel never has.
func HasFired(timer <-chan time.Time) bool {
	select {
	case <-timer:
		return true
	default:
		return false
	}
}
