package link

import (
	"math/rand/v2"
	"time"
)

// Reconnect delays.
const (
	minDelay = 50 * time.Millisecond
	maxDelay = 2 * time.Second
	// refusedDelay applies after a refusal, which only an operator or a restart can fix.
	refusedDelay = 2 * time.Second
	// notPartnerDelay applies if the partner does not know the pair yet. Its next heartbeat will fix that.
	notPartnerDelay = 500 * time.Millisecond
	// minStableTime is how long a connection must last to reset the backoff, so that a peer which accepts and
	// drops every connection is not hammered.
	minStableTime = 2 * time.Second
)

// retryBackoff is an exponential backoff with jitter, so that many agents do not reconnect at once.
type retryBackoff struct{ failures int }

// nextDelay counts a failure and returns the wait before the next attempt.
func (p *retryBackoff) nextDelay(settled, refused bool) time.Duration {
	if settled {
		p.failures = 0
	}
	p.failures++
	if refused {
		return refusedDelay + rand.N(refusedDelay/4)
	}
	longest := maxDelay
	if doublings := p.failures; doublings < 10 {
		longest = min(maxDelay, minDelay<<doublings)
	}
	return longest/2 + rand.N(longest/2)
}

// hasFired reports whether a timer's channel has fired. A nil channel never has.
func hasFired(timer <-chan time.Time) bool {
	select {
	case <-timer:
		return true
	default:
		return false
	}
}
