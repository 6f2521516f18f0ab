package ledger

import (
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// levelAudit is the format level that adds audit records and the hash chain.
const levelAudit = 2

// AuditDetails describes an API request and its outcome.
type AuditDetails struct {
	Call    string            // the name of the API method
	From    string            // network address
	Request string            // as JSON
	BasedOn protocol.Revision // the pair's revision on which the request was based
	Outcome string            // one of the outcomes below, or a refusal's reason
}

// The outcomes other than refusals.
const (
	// OutcomeOK marks an accepted change.
	OutcomeOK = "OK"
	// OutcomeStarted marks a membership change, which is recorded before it is executed.
	OutcomeStarted = "STARTED"
	// OutcomeUnknown marks a change that was still pending when the caller canceled or disconnected.
	OutcomeUnknown = "OUTCOME_UNKNOWN"
)

// Audit records who requested a change.
type Audit struct {
	At       int64 // wall clock in milliseconds
	Pair     pair.ID
	PairName string
	By       string
	Asked    AuditDetails
}

// EncodeAudit returns a log entry that holds only an audit record.
func EncodeAudit(a Audit) []byte { return a.With([]byte{format}) }

// With appends the audit record to the log entry of the change, so that both are committed atomically. Apply then
// sets the outcome from the result of the change.
func (a Audit) With(change []byte) []byte {
	return marshal(slices.Clip(change), &logv1.Entry{Audit: &logv1.Audit{
		AtMs: a.At, Pair: string(a.Pair), PairName: a.PairName, By: a.By, Asked: fromAsked(a.Asked),
	}})
}

// applyAudit adds an audit event to the history and to its pair's retained events. If the entry also carries a
// change, that change has just been applied or refused.
func (s *state) applyAudit(e *logv1.Entry, refusal *pair.Refusal) *Change {
	m := e.GetAudit()
	asked := toAsked(e.GetAudit().GetAsked())
	switch {
	case refusal != nil:
		asked.Outcome = string(refusal.Reason)
	case e.GetBody() != nil:
		asked.Outcome = OutcomeOK
	}
	f := pair.Fact{
		Kind: pair.FactChange, Pair: pair.ID(m.GetPair()), PairName: m.GetPairName(), By: m.GetBy(),
		Cause: fmt.Sprintf("%s from %s: %s", asked.Call, asked.From, asked.Outcome),
	}
	if asked.wasRefused() {
		f.Kind = pair.FactChangeRefused
	}
	existing, known := s.pairs[f.Pair]
	if known {
		f.PairName = existing.record.Name
		f.Revision = existing.record.Revision
		f.Epoch = existing.record.Epoch
	} else if c, ok := s.clusters[f.Pair]; ok {
		f.PairName = c.record.Name
		f.Revision = c.record.Revision
		f.Epoch = c.record.Epoch
	}
	event := s.history.append(s.chainEnabled(), m.GetAtMs(), f, asked)
	s.retainClusterEvent(event)
	change := &Change{Events: []Event{*event}}
	if known {
		next := &entry{record: existing.record, kept: existing.kept.withEvent(event)}
		s.putEntry(next, existing.record.Stage)
		change.Before = existing.record
		change.After = existing.record
	}
	return change
}

func (a AuditDetails) wasRefused() bool {
	return a.Outcome != OutcomeOK && a.Outcome != OutcomeStarted && a.Outcome != OutcomeUnknown
}

// chainEnabled reports whether new events are added to the hash chain.
func (s *state) chainEnabled() bool { return s.level >= levelAudit }

// Head returns the newest event's sequence and its hash in the chain.
func (l *Ledger) Head() (uint64, protocol.ChainHash) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.history.sequence, l.state.history.head
}

// chainLink returns the fields of an event that are hashed: all except Fact.PairName and Fact.Cause. Every
// release must produce the same bytes for them from the same log.
func (e *Event) chainLink() protocol.ChainLink {
	return protocol.ChainLink{
		Sequence: e.Sequence, AtMs: e.At, Revision: uint64(e.Fact.Revision), Epoch: uint64(e.Fact.Epoch),
		BasedOn: uint64(e.Asked.BasedOn), Kind: string(e.Fact.Kind), Pair: string(e.Fact.Pair),
		Host: string(e.Fact.Host), Procedure: e.Fact.Procedure, By: e.Fact.By, Call: e.Asked.Call, From: e.Asked.From,
		Request: e.Asked.Request, Outcome: e.Asked.Outcome,
	}
}

func fromAsked(a AuditDetails) *logv1.Asked {
	if a == (AuditDetails{}) {
		return nil
	}
	return &logv1.Asked{
		Call: a.Call, From: a.From, Request: a.Request, BasedOn: uint64(a.BasedOn), Outcome: a.Outcome,
	}
}

func toAsked(m *logv1.Asked) AuditDetails {
	return AuditDetails{
		Call: m.GetCall(), From: m.GetFrom(), Request: m.GetRequest(), BasedOn: protocol.Revision(m.GetBasedOn()),
		Outcome: m.GetOutcome(),
	}
}

// HashBytes returns the event's hash, or an empty slice if it has none.
func (e Event) HashBytes() []byte {
	if e.Hash == (protocol.ChainHash{}) {
		return []byte{}
	}
	return e.Hash[:]
}

// fromHash omits a zero hash, as the files of earlier releases do.
func fromHash(h protocol.ChainHash) []byte {
	if h == (protocol.ChainHash{}) {
		return nil
	}
	return h[:]
}

func toHash(b []byte) (h protocol.ChainHash, err error) {
	if len(b) != 0 && len(b) != len(h) {
		return h, fmt.Errorf("invalid hash length of %d bytes", len(b))
	}
	copy(h[:], b)
	return h, nil
}
