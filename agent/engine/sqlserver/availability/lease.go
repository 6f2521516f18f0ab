package availability

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// leaseMargin is subtracted from the agent's lease for latency: SQL Server starts the write lease when the
	// statement arrives.
	leaseMargin = 250 * time.Millisecond
	// minPairLease is the shortest lease of a pair that a write lease can follow. SQL Server counts in whole
	// seconds, and with less the write lease would expire between two renewals.
	minPairLease = 3 * time.Second
	// partingLease is the write lease that a group gets when its pair is removed.
	partingLease = 7 * 24 * time.Hour

	errorNoLease     = 47116 // the group was created without WRITE_LEASE_VALIDITY
	errorLongerLease = 47119 // a lease cannot be shortened
)

// Extend renews the write lease for the rest of the agent's lease. If the agent dies, SQL Server stops writes by
// itself.
func (e *Engine) Extend(ctx context.Context, left time.Duration) error {
	e.lease.setAgentLease(left)
	return e.lease.renew(ctx, 0)
}

// renewLease renews the write lease for at least least, and only logs a failure: what comes next is still worth trying.
func (e *Engine) renewLease(ctx context.Context, least time.Duration) {
	if err := e.lease.renew(ctx, least); err != nil && ctx.Err() == nil {
		e.Log.WarnContext(ctx, "the write lease was not renewed", "error", err)
	}
}

// SetLease sets the duration of the pair's lease.
func (e *Engine) SetLease(lease time.Duration) { e.lease.setPairLease(lease) }

// writeLease renews SQL Server's own lease on the pair's groups.
type writeLease struct {
	client      *sqlserver.Client // dedicated, so that a renewal does not queue behind a slow statement
	maxValidity time.Duration     // of one renewal; 0: the groups have no write lease

	renewing sync.Mutex // held during a renewal
	mu       sync.Mutex
	state    leaseState
	cancel   context.CancelFunc // cancels the running renewal
}

type leaseState struct {
	groups      []string      // to renew
	stopped     bool          // from a fence, a handover or a stop until the next Promote
	unmanaged   bool          // no pair has given this instance a role yet
	agentExpiry time.Time     // when the agent's lease expires
	pairLease   time.Duration // 0: not known
	renewed     time.Time     // when the last renewal began
	expiry      time.Time     // the latest that this engine has set
	longer      time.Time     // since when the write lease has outlasted the agent's lease, or zero
	missing     string        // a group that has refused a renewal because it has no write lease
}

func newWriteLease(cfg sqlserver.Config, address string) *writeLease {
	return &writeLease{
		client: sqlserver.NewClient(cfg, address), maxValidity: cfg.WriteLease, state: leaseState{groups: cfg.GroupNames()},
	}
}

func (w *writeLease) updateState(change func(*leaseState)) leaseState {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.state)
	return w.state
}

func (w *writeLease) readState() leaseState { return w.updateState(func(*leaseState) {}) }

func (w *writeLease) setGroups(names []string) {
	w.updateState(func(s *leaseState) { s.groups = names })
}

func (w *writeLease) setAgentLease(left time.Duration) {
	w.updateState(func(s *leaseState) {
		s.agentExpiry = clock.Now().Add(left)
		s.unmanaged = false
	})
}

func (w *writeLease) setPairLease(lease time.Duration) {
	w.updateState(func(s *leaseState) { s.pairLease = cmp.Or(lease, s.pairLease) })
}

func (w *writeLease) keepUnmanaged() {
	w.updateState(func(s *leaseState) { *s = leaseState{groups: s.groups, unmanaged: true} })
}

func (w *writeLease) start() {
	w.updateState(func(s *leaseState) {
		s.stopped = false
		s.unmanaged = false
	})
}

// stop cancels the running renewal and blocks further ones until start.
func (w *writeLease) stop() {
	w.updateState(func(s *leaseState) {
		s.stopped = true
		s.unmanaged = false
		s.longer = time.Time{}
		if w.cancel != nil {
			w.cancel()
		}
	})
}

// nextValidity returns the write lease to request: the agent's lease minus the margin, in whole seconds, capped
// at most.
func (s leaseState) nextValidity(at time.Time, most time.Duration) time.Duration {
	left := s.agentExpiry.Sub(at)
	switch {
	case s.stopped:
		return 0
	case s.unmanaged:
		return most
	case left <= 0:
		return 0
	}
	seconds := max(0, left-leaseMargin).Truncate(time.Second)
	if s.tooShort() {
		// Such a pair is not armed. One that was armed before its lease was shortened must not lose its writes.
		seconds = max(seconds, minPairLease)
	}
	return min(seconds, most)
}

func (s leaseState) tooShort() bool { return s.pairLease > 0 && s.pairLease < minPairLease }

// renewalDue reports whether a renewal is needed that no Extend will trigger: outside a pair, or when the agent's
// lease is longer than one renewal.
func (w *writeLease) renewalDue() bool {
	due := false
	w.updateState(func(s *leaseState) {
		at := clock.Now()
		due = w.maxValidity > 0 && s.nextValidity(at, w.maxValidity) == w.maxValidity &&
			at.Sub(s.renewed) > w.maxValidity/3
		if due {
			s.renewed = at
		}
	})
	return due
}

// renew renews every group's write lease for as long as the agent's lease allows, with a minimum of least. It
// does nothing after stop.
func (w *writeLease) renew(ctx context.Context, least time.Duration) error {
	if w.maxValidity == 0 {
		return nil
	}
	w.renewing.Lock()
	defer w.renewing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	began := clock.Now()
	s := w.updateState(func(s *leaseState) {
		s.renewed = began
		w.cancel = cancel
	})
	seconds := max(s.nextValidity(began, w.maxValidity), least)
	if s.stopped || seconds == 0 {
		return nil
	}
	if slack := s.agentExpiry.Sub(began) - seconds; slack > 0 && least == 0 {
		// A statement that arrived later would set a write lease that outlasts the agent's lease.
		ctx, cancel = context.WithTimeout(ctx, slack)
		defer cancel()
	}
	var failure error
	longer := false
	missing := ""
	for _, group := range s.groups {
		err := retryOnce(ctx, func() error { return w.client.Exec(ctx, sqlserver.GroupLease(group, seconds)) })
		switch sqlserver.NumberOf(err) {
		case errorLongerLease:
			longer = true
		case errorNoLease:
			missing = group
			failure = err
		default:
			failure = cmp.Or(failure, err)
		}
	}
	s = w.updateState(func(s *leaseState) {
		s.missing = missing
		if failure == nil && !s.stopped && !s.unmanaged {
			s.noteRenewal(began, seconds, longer)
		}
	})
	if s.stopped {
		return nil
	}
	return failure
}

// noteRenewal tracks whether the write lease outlasts the agent's lease. A refusal to shorten it is harmless if
// this engine set the current write lease and it expires in time.
func (s *leaseState) noteRenewal(began time.Time, seconds time.Duration, refused bool) {
	asked := began.Add(seconds)
	switch {
	case !refused:
		s.expiry = clock.Now().Add(seconds)
		s.longer = time.Time{}
	case s.longer.IsZero() && (asked.After(s.expiry) || s.expiry.After(s.agentExpiry)):
		s.longer = began
	}
}

// mayHaveLapsed reports whether the groups have a write lease, and none is known to be still in force.
func (w *writeLease) mayHaveLapsed() bool {
	s := w.readState()
	return w.maxValidity > 0 && s.missing == "" && s.longer.IsZero() && clock.Now().After(s.expiry)
}

// checkFits refuses a write lease that cannot follow the pair's lease.
func (w *writeLease) checkFits() error {
	if s := w.readState(); w.maxValidity > 0 && s.tooShort() {
		return fmt.Errorf("write_lease needs a pair whose lease is at least %v, and this pair's is %v: SQL Server counts "+
			"in whole seconds. The pair is not armed like this", minPairLease, s.pairLease)
	}
	return nil
}

// warnings reports problems found during renewals.
func (w *writeLease) warnings() (list []engine.Warning) {
	s := w.readState()
	if err := w.checkFits(); err != nil {
		list = append(list, warning.WriteLeaseTooShort.With(err.Error(),
			"choose the profile default or patient with witnessctl pair set --profile"))
	}
	if s.missing != "" {
		list = append(list, leaseMissing(s.missing))
	}
	if !s.longer.IsZero() && !s.tooShort() {
		// This is expected for the duration of one renewal after running without a mirror.
		list = append(list, warning.WriteLeaseTooLong.If(clock.Since(s.longer) > w.maxValidity).Fill(engine.Warning{
			Text: "SQL Server has a write lease that outlasts this host's lease and cannot be shortened: until it ends, " +
				"only the agent and the host's fence stop this primary",
			Remedy: "wait until it ends: up to write_lease after the pair was armed, 7 days after a pair was removed",
		}))
	}
	return list
}
