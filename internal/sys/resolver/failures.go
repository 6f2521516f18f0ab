package resolver

import (
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// firstAnswerTimeout is how long a new name may lack an address before that is reported.
	firstAnswerTimeout = 2 * time.Second
	// staleTimeout is how long lookups of a name that has an address may fail. It outlasts a name server's reboot.
	staleTimeout = 5 * time.Minute
)

// Failure is a name that does not resolve.
type Failure struct {
	Host string
	// NoAddress is true if the host cannot be dialed. Otherwise its last known addresses are in use.
	NoAddress bool
	NotFound  bool // a name server has answered that there is no such host
}

// String describes the failure. It omits the lookup's error, whose text changes with every attempt.
func (f Failure) String() string {
	cause := "no name server answers"
	if f.NotFound {
		cause = "no such host"
	}
	if f.NoAddress {
		return fmt.Sprintf("has no address for %s (%s)", f.Host, cause)
	}
	return fmt.Sprintf("has failed to resolve %s for over %.0f minutes (%s), and uses its last known address",
		f.Host, staleTimeout.Minutes(), cause)
}

// Failures is Prefetch, and returns the names among addresses (host:port) that have no address or have long failed to
// resolve.
func (r *Resolver) Failures(addresses ...string) (failures []Failure) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, host := range listNames(addresses) {
		n := r.useLocked(host)
		timeout := staleTimeout
		if len(n.addresses) == 0 {
			timeout = firstAnswerTimeout
		}
		if !n.staleFrom.IsZero() && clock.Since(n.staleFrom) >= timeout {
			cause, ok := errors.AsType[*net.DNSError](n.err)
			failures = append(failures, Failure{Host: host, NoAddress: len(n.addresses) == 0, NotFound: ok && cause.IsNotFound})
		}
	}
	return failures
}
