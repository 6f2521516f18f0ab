package link

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"

	"github.com/witnessd/witnessd/agent/hold"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// checkAnswer validates the message as a whole. An error in one pair affects only that pair.
func checkAnswer(m *witnessv1.Answer) error {
	switch {
	case m.GetTerm() == 0:
		return malformed("answer without a term")
	case len(m.GetPairs()) > maxPairs || len(m.GetRemoved()) > maxPairs:
		return malformed("answer about more than %d pairs", maxPairs)
	}
	return nil
}

func checkPairNames(m *witnessv1.PairAnswer) error {
	return cmp.Or(
		checkName("the pair's id", m.GetPair()),
		checkOptionalName("the pair's name", m.GetName()),
		checkOptionalName("the instance's name", m.GetInstance()))
}

// checkPairState rejects impossible values. hold relies on this: with an unbounded lease or no safety margin, a
// primary would not stop in time.
func checkPairState(s hold.WitnessSays) error {
	t := s.Timing
	err := cmp.Or(
		checkOptionalName("the primary", s.Primary), checkOptionalName("the mirror", s.Mirror),
		checkOptionalName("the partner's host", s.Peer.Host),
		checkOptionalName("the partner's instance", s.Peer.Instance),
		checkOptionalName("the partner's system id", s.Peer.SystemID),
		checkLength("lease", s.Lease), checkLength("longest lease", s.Longest),
		checkLength("policy: heartbeat", t.Heartbeat), checkLength("policy: lease", t.Lease),
		checkLength("policy: guard", t.Guard), checkLength("policy: mirror timeout", t.MirrorTimeout),
	)
	switch {
	case err != nil:
		return err
	case len(s.Peer.LinkAddress) > maxAddress || len(s.Peer.ServiceAddress) > maxAddress:
		return malformed("address of more than %d bytes", maxAddress)
	case s.Forming != (s.Epoch == 0):
		return malformed("epoch %d while forming is %t", s.Epoch, s.Forming)
	case s.Epoch > 0 && s.Primary == "":
		return malformed("epoch %d has no primary", s.Epoch)
	case t.Heartbeat == 0 || t.Guard == 0 || t.MirrorTimeout == 0 || t.Lease <= t.Guard:
		return malformed("policy with heartbeat %v, lease %v, guard %v, mirror timeout %v",
			t.Heartbeat, t.Lease, t.Guard, t.MirrorTimeout)
	case s.Longest == 0 || s.Lease > s.Longest:
		return malformed("lease of %v, the longest is %v", s.Lease, s.Longest)
	}
	return nil
}

// checkPairs validates the pairs in a partner's message.
func checkPairs(list []*witnessv1.PartnerSays) error {
	if len(list) > maxPairs {
		return malformed("%d pairs, more than %d", len(list), maxPairs)
	}
	for _, m := range list {
		err := cmp.Or(
			checkName("the pair's id", m.GetPair()),
			checkOptionalName("the primary", m.GetPrimary()),
			checkOptionalName("the system id", m.GetEngine().GetSystemId()),
			checkLength("longest lease", m.GetLongestLease().AsDuration()),
			checkLength("lease", m.GetLease().AsDuration()),
		)
		if err != nil {
			return err
		}
	}
	return nil
}

// unknownValue returns the error for an enum value from a newer witness.
func unknownValue(what string, value fmt.Stringer) error {
	return malformed("%s %v is not known to this agent", what, value)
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
	for _, odd := range list {
		if o.logged[odd] || len(o.logged) >= maxLoggedProblems {
			continue
		}
		if o.logged == nil {
			o.logged = map[decodeProblem]bool{}
		}
		o.logged[odd] = true
		o.log.Warn("message of the witness not understood; nothing is assumed", "pair", odd.pair, "what", odd.what)
	}
}
