package link

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// checkAnswer validates the message as a whole. An error in one pair affects only that pair.
func checkAnswer(m *witnessv1.Answer) error {
	switch {
	case m.GetTerm() == 0:
		return transport.Malformed("answer without a term")
	case max(len(m.GetPairs()), len(m.GetRemoved()), len(m.GetSuperseded())) > transport.MaxPairs:
		return transport.Malformed("answer about more than %d pairs", transport.MaxPairs)
	}
	return nil
}

func checkPairNames(m *witnessv1.PairAnswer) error {
	return cmp.Or(
		transport.CheckName("the pair's id", m.GetPair()),
		transport.CheckOptionalName("the pair's name", m.GetName()),
		transport.CheckOptionalName("the instance's name", m.GetInstance()))
}

// checkPairState rejects impossible values. hold relies on this: with an unbounded lease or no safety margin, a
// primary would not stop in time.
func checkPairState(s lease.WitnessResponse) error {
	t := s.Timing
	err := cmp.Or(
		transport.CheckOptionalName("the primary", s.Primary), transport.CheckOptionalName("the mirror", s.Mirror),
		checkPeer(s.Peer), checkSiteOrder(s.Site),
		transport.CheckLength("lease", s.Lease), transport.CheckLength("longest lease", s.Longest),
		transport.CheckLength("policy: heartbeat", t.Heartbeat), transport.CheckLength("policy: lease", t.Lease),
		transport.CheckLength("policy: guard", t.Guard), transport.CheckLength("policy: mirror timeout", t.MirrorTimeout),
	)
	switch {
	case err != nil:
		return err
	case s.Forming != (s.Epoch == 0):
		return transport.Malformed("epoch %d while forming is %t", s.Epoch, s.Forming)
	case s.Epoch > 0 && s.Primary == "":
		return transport.Malformed("epoch %d has no primary", s.Epoch)
	case t.Heartbeat == 0 || t.Guard == 0 || t.MirrorTimeout == 0 || t.Lease <= t.Guard:
		return transport.Malformed("policy with heartbeat %v, lease %v, guard %v, mirror timeout %v",
			t.Heartbeat, t.Lease, t.Guard, t.MirrorTimeout)
	case s.Longest == 0 || s.Lease > s.Longest:
		return transport.Malformed("lease of %v, the longest is %v", s.Lease, s.Longest)
	}
	return checkRoster(s)
}

func checkPeer(p lease.Peer) error {
	if len(p.LinkAddress) > transport.MaxAddress || len(p.ServiceAddress) > transport.MaxAddress {
		return transport.Malformed("address of more than %d bytes", transport.MaxAddress)
	}
	return cmp.Or(
		transport.CheckOptionalName("the partner's host", p.Host),
		transport.CheckOptionalName("the partner's instance", p.Instance),
		transport.CheckOptionalName("the partner's system id", p.SystemID))
}

// unknownValue returns the error for an enum value from a newer witness.
func unknownValue(what string, value fmt.Stringer) error {
	return transport.Malformed("%s %v is not known to this agent", what, value)
}

// decodeProblem is a part of a message that was not understood.
type decodeProblem struct{ pair, what string }

// maxLoggedProblems limits how many distinct problems are logged.
const maxLoggedProblems = 200

// problemLog logs each problem once, because every answer repeats it.
type problemLog struct {
	log *slog.Logger

	mu     sync.Mutex
	logged map[decodeProblem]bool
}

func (o *problemLog) logOnce(list []decodeProblem) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, problems := range list {
		if o.logged[problems] || len(o.logged) >= maxLoggedProblems {
			continue
		}
		if o.logged == nil {
			o.logged = map[decodeProblem]bool{}
		}
		o.logged[problems] = true
		o.log.Warn("ignoring part of a witness message that this agent does not understand",
			"pair", problems.pair, "what", problems.what)
	}
}
