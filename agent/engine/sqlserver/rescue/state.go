package rescue

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// WitnessKind is the kind of witness that a session has.
type WitnessKind string

// The values of WitnessKind.
const (
	WitnessPreferred WitnessKind = "home"  // the preferred witness
	WitnessRemoved   WitnessKind = "off"   // an agent removed the witness
	WitnessSpare     WitnessKind = "spare" // an agent set a spare
	WitnessManual    WitnessKind = "hand"  // changed manually, and left alone
)

// Session is the persistent state of one mirroring session.
type Session struct {
	Database string `json:"database"`
	// Home is the preferred witness.
	Home  string      `json:"home"`
	Stand WitnessKind `json:"stand"`
	// Witness is the expected current witness; "" if none.
	Witness string `json:"witness"`
	// Intent is the witness that a statement in flight sets, or nil. It tells the agent's changes from manual ones.
	Intent *string `json:"intent,omitempty"`

	// The remaining fields are derived from polls and not saved.
	gone       time.Time // when the principal lost its witness; zero if connected
	goneAt     time.Time // when the disconnect was last observed
	mismatches int       // consecutive polls with an unexpected witness
	failures   int       // failed steps in a row
	retryAt    time.Time // end of the backoff
	seen       time.Time // the last poll that showed the session
}

// tracker holds the state of the sessions and witnesses.
type tracker struct {
	cfg      sqlserver.RescueConfig
	sessions map[string]*Session      // by mirroring_guid
	answers  map[string]*reachability // by address
	// excluded holds witnesses that failed to connect or were removed as unreachable, and when they may be set
	// again.
	excluded map[string]time.Time // by address in upper case
}

// reachability is the result of dialing an address.
type reachability struct {
	since time.Time // start of the current run of successes; zero if the last dial failed
	last  time.Time
}

// forgetDelay is how long a missing session is kept. An inaccessible database shows no session, but may recover.
const forgetDelay = time.Hour

// maxPollInterval is the longest gap between polls that count as consecutive. A paused agent has observed nothing.
const maxPollInterval = 5 * time.Second

func newTracker(cfg sqlserver.RescueConfig) *tracker {
	return &tracker{
		cfg: cfg, sessions: map[string]*Session{}, answers: map[string]*reachability{}, excluded: map[string]time.Time{},
	}
}

// recordDial records the result of a dial.
func (m *tracker) recordDial(address string, ok bool, at time.Time) {
	a := m.answers[address]
	if a == nil {
		a = &reachability{}
		m.answers[address] = a
	}
	if !ok {
		*a = reachability{last: at}
		return
	}
	if a.since.IsZero() || at.Sub(a.last) > 2*maxPollInterval {
		a.since = at
	}
	a.last = at
}

// reachableFor returns how long an address has been reachable, or -1 if it is unreachable.
func (m *tracker) reachableFor(address string, now time.Time) time.Duration {
	a := m.answers[address]
	if a == nil || a.since.IsZero() || now.Sub(a.last) > 2*maxPollInterval {
		return -1
	}
	return now.Sub(a.since)
}

// witnessAddresses returns the preferred and spare witnesses.
func (m *tracker) witnessAddresses() []string {
	all := slices.Clone(m.cfg.Spares)
	for _, s := range m.sessions {
		if s.Home != "" && !containsAddress(all, s.Home) {
			all = append(all, s.Home)
		}
	}
	slices.Sort(all)
	return all
}

// excludeUntil keeps a witness from being set for a while.
func (m *tracker) excludeUntil(address string, until time.Time) {
	m.excluded[strings.ToUpper(address)] = until
}

// isExcluded reports whether a witness must not be set yet.
func (m *tracker) isExcluded(address string, now time.Time) bool {
	return now.Before(m.excluded[strings.ToUpper(address)])
}

func containsAddress(addresses []string, address string) bool {
	return slices.ContainsFunc(addresses, func(a string) bool { return sqlserver.SamePartnerAddress(a, address) })
}

// recordPoll updates the sessions and returns the changes to report.
func (m *tracker) recordPoll(rows []sqlserver.MirroringRow, now time.Time) []note {
	var notes []note
	for _, r := range rows {
		s := m.sessions[r.GUID]
		if s == nil {
			s, more := m.newSession(r)
			m.sessions[r.GUID] = s
			notes = append(notes, more...)
		} else {
			s.Database = r.Database
			notes = append(notes, m.attributeChange(s, r)...)
		}
		m.sessions[r.GUID].trackDisconnect(r, now)
	}
	for guid, s := range m.sessions {
		if s.seen.IsZero() {
			s.seen = now // of an earlier run of the agent
		}
		if now.Sub(s.seen) > forgetDelay {
			delete(m.sessions, guid)
		}
	}
	return notes
}

// note is a change to a session that this agent did not make.
type note struct{ database, text string }

// newSession returns the initial state of a session.
func (m *tracker) newSession(r sqlserver.MirroringRow) (*Session, []note) {
	s := &Session{Database: r.Database, Home: m.cfg.Witness, Witness: r.Witness}
	if s.Home == "" {
		s.Home = r.Witness
	}
	switch {
	case r.Witness != "" && sqlserver.SamePartnerAddress(r.Witness, s.Home):
		s.Stand = WitnessPreferred
	case containsAddress(m.cfg.Spares, r.Witness):
		s.Stand = WitnessSpare
	default:
		s.Stand = WitnessManual
		return s, []note{{r.Database, m.unmanagedReason(s, r)}}
	}
	return s, nil
}

// unmanagedReason explains why a session is left alone.
func (m *tracker) unmanagedReason(s *Session, r sqlserver.MirroringRow) string {
	switch {
	case r.Witness != "":
		return fmt.Sprintf("its witness is %s, set by hand: it is left alone; name it in rescue.witness to have the "+
			"agent manage it", r.Witness)
	case s.Home != "":
		return fmt.Sprintf("it has no witness, removed by hand: it is left alone until it has %s again", s.Home)
	default:
		return "it has no witness: there is nothing to manage until it gets one"
	}
}

// attributeChange finds out who changed a witness that is not the expected one.
func (m *tracker) attributeChange(s *Session, r sqlserver.MirroringRow) []note {
	if sqlserver.SamePartnerAddress(r.Witness, s.Witness) {
		s.mismatches = 0
		s.Intent = nil
		return nil
	}
	// A single poll may catch a change in progress.
	s.mismatches++
	if s.mismatches < 2 {
		return nil
	}
	s.mismatches = 0
	ours := s.Intent != nil && sqlserver.SamePartnerAddress(*s.Intent, r.Witness)
	was := s.Witness
	s.Witness = r.Witness
	s.Intent = nil
	if s.Home == "" {
		s.Home = r.Witness
	}
	switch {
	case r.Witness != "" && sqlserver.SamePartnerAddress(r.Witness, s.Home):
		s.Stand = WitnessPreferred
		return []note{{r.Database, "it has its witness " + s.Home + " again"}}
	case containsAddress(m.cfg.Spares, r.Witness):
		s.Stand = WitnessSpare
		return []note{{r.Database, "it has the spare witness " + r.Witness}}
	case r.Witness == "" && (ours || m.removedByPartner(s, r)):
		s.Stand = WitnessRemoved
		return []note{{r.Database, "its witness " + was + " was removed because it was unreachable"}}
	default:
		s.Stand = WitnessManual
		return []note{{r.Database, m.unmanagedReason(s, r)}}
	}
}

// removedByPartner reports whether the partner's agent removed the witness. It does that only on the principal,
// and only for a disconnected witness.
func (m *tracker) removedByPartner(s *Session, r sqlserver.MirroringRow) bool {
	return r.Role == sqlserver.RoleMirror && !s.gone.IsZero() && s.goneAt.Sub(s.gone) >= m.cfg.Patience/2
}

// trackDisconnect tracks how long the witness has been disconnected.
func (s *Session) trackDisconnect(r sqlserver.MirroringRow, now time.Time) {
	s.seen = now
	if r.Witness == "" {
		return // Keep the times, which removedByPartner needs.
	}
	if r.WitnessState != sqlserver.WitnessDisconnected {
		s.gone = time.Time{}
		s.goneAt = time.Time{}
		return
	}
	if s.gone.IsZero() || now.Sub(s.goneAt) > maxPollInterval {
		s.gone = now
	}
	s.goneAt = now
}
