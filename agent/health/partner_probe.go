package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

const (
	// reachInterval is how often an agent opens a new connection to its partner's database.
	reachInterval = 5 * time.Second
	// reachTimeout bounds one attempt.
	reachTimeout = 3 * time.Second
	// reachRetryDelay is the pause after a first failure. Only a second one in a row is reported.
	reachRetryDelay = 500 * time.Millisecond
)

// reachTarget is the partner's database while it should accept connections. The zero value is none.
type reachTarget struct {
	pair    string
	peer    lease.Peer
	timing  lease.Timing
	primary bool // the partner is the primary
}

// chooseReachTarget returns the partner's database if it accepts writes, or if it is this host's attached mirror. A
// mirror is probed only by an [engine.Prober], because other engines' mirrors may not accept connections.
func (m *Monitor) chooseReachTarget(f *lease.File, st lease.Status, partnerServes bool) reachTarget {
	_, probes := m.o.Engine.(engine.Prober)
	switch {
	case f.Pair == "":
	case f.Primary == f.Peer.Host && partnerServes:
		return reachTarget{pair: f.Pair, peer: f.Peer, timing: f.Timing, primary: true}
	case probes && st.Serving && st.Engine.MirrorAttached:
		return reachTarget{pair: f.Pair, peer: f.Peer, timing: f.Timing}
	}
	return reachTarget{}
}

// partnerProbe tests the partner's database from outside, at the address that clients use. An established
// replication connection proves nothing about the next one: a port may have been closed, or a certificate may
// have expired.
//
// The result never triggers a failover, because this host cannot distinguish a client network outage from a
// firewall rule that blocks only this host.
type partnerProbe struct {
	probe   func(ctx context.Context, target reachTarget) error
	changed func()        // called when the result changes
	wake    chan struct{} // a new target is probed immediately

	mu       sync.Mutex
	target   reachTarget
	proven   bool // an attempt at this target has succeeded
	failures int  // in a row
	err      error
	finding  *warning.PartnerError // of the last attempt that succeeded
}

type (
	dialFunc = func(ctx context.Context, address string) (net.Conn, error)
	// passwordFunc fetches the replication password from a partner's agent.
	passwordFunc = func(ctx context.Context, host, pair string) (string, error)
)

// newPartnerProbe logs in as a mirror would if the engine can, and otherwise only opens a connection.
func newPartnerProbe(o Options) *partnerProbe {
	r := &partnerProbe{changed: o.OnChange, wake: make(chan struct{}, 1)}
	r.probe = func(ctx context.Context, t reachTarget) error {
		prober, ok := o.Engine.(engine.Prober)
		if !ok {
			return probePort(ctx, o.Dial, t.peer.ServiceAddress)
		}
		return prober.ProbePartner(ctx, engine.Peer{
			Pair: t.pair, Host: t.peer.Host, Address: t.peer.ServiceAddress, SystemID: t.peer.SystemID,
			Password:    func(ctx context.Context) (string, error) { return o.Password(ctx, t.peer.Host, t.pair) },
			Certificate: func(ctx context.Context) ([]byte, error) { return o.ServerCertificate(ctx, t.peer.Host, t.pair) },
		})
	}
	return r
}

// setTarget sets the database to probe.
func (r *partnerProbe) setTarget(target reachTarget) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if target == r.target {
		return
	}
	r.target = target
	r.proven = false
	r.failures = 0
	r.err = nil
	r.finding = nil
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// currentWarnings reports the result. A mirror that has not been reached yet is not ready to take over.
func (r *partnerProbe) currentWarnings() []lease.Warning {
	r.mu.Lock()
	defer r.mu.Unlock()
	host := r.target.peer.Host
	address := r.target.peer.ServiceAddress
	toMirror := !r.target.primary
	switch {
	case r.failures < 2 && r.finding != nil:
		return []lease.Warning{r.finding.Kind.If(toMirror).With(engine.OneLine(r.finding.Text), r.finding.Remedy)}
	case address == "", r.failures < 2 && (r.proven || !toMirror):
		return nil
	case r.failures < 2:
		return []lease.Warning{warning.ChecksPending.With(
			fmt.Sprintf("the first connection attempt to the database of %s is still in progress", host), "")}
	}
	cause := engine.OneLine(r.err.Error())
	remedy := "check the firewall and the listen address of " + host
	if errors.Is(r.err, context.DeadlineExceeded) {
		remedy += ", unless it is overloaded"
		cause = fmt.Sprintf("no answer within %v", r.target.timing.Scale(reachTimeout))
	}
	switch {
	case errors.Is(r.err, engine.ErrLoginRefused):
		return []lease.Warning{warning.ReplicationLoginRefused.If(toMirror).With(
			fmt.Sprintf("this host could not open a new replication connection to %s: %s", host, cause),
			"check the replication account's password, certificate and access rules; run witness-agent doctor on both hosts")}
	case toMirror:
		return []lease.Warning{warning.MirrorUnreachable.With(
			fmt.Sprintf("the database of %s cannot be reached at %s, where clients would connect after a failover: %s",
				host, address, cause), remedy)}
	}
	return []lease.Warning{warning.PrimaryUnreachable.With(
		fmt.Sprintf("the primary accepts writes, but its client address %s cannot be reached from this host: %s",
			address, cause), remedy)}
}

// run probes the target until ctx is canceled.
func (r *partnerProbe) run(ctx context.Context) {
	timer := time.NewTimer(reachInterval)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-r.wake:
		}
		if r.probeOnce(ctx) == 1 {
			timer.Reset(reachRetryDelay)
		} else {
			timer.Reset(reachInterval)
		}
	}
}

// probeOnce makes one attempt and returns the number of failures in a row.
func (r *partnerProbe) probeOnce(ctx context.Context) int {
	r.mu.Lock()
	target := r.target
	r.mu.Unlock()
	if target.peer.ServiceAddress == "" {
		return 0
	}
	attempt, cancel := context.WithTimeout(engine.WithLease(ctx, target.timing.Lease), target.timing.Scale(reachTimeout))
	err := r.probe(attempt, target)
	cancel()
	finding, reached := errors.AsType[*warning.PartnerError](err)
	if reached {
		err = nil
	}

	r.mu.Lock()
	if r.target != target || ctx.Err() != nil {
		r.mu.Unlock()
		return 0
	}
	isSameFinding := finding == r.finding || (finding != nil && r.finding != nil && *finding == *r.finding)
	unchanged := err == nil && r.proven && r.failures == 0 && isSameFinding
	r.err = err
	if err == nil {
		r.proven = true
		r.failures = 0
		r.finding = finding
	} else {
		r.failures++
	}
	failures := r.failures
	r.mu.Unlock()
	if !unchanged {
		r.changed()
	}
	return failures
}

// probePort opens and closes a connection. A nil open uses TCP.
func probePort(ctx context.Context, open dialFunc, address string) error {
	if open == nil {
		open = func(ctx context.Context, address string) (net.Conn, error) { return socket.Dial(ctx, "tcp", address) }
	}
	conn, err := open(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}
