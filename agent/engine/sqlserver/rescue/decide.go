package rescue

import (
	"errors"
	"fmt"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
)

// step is one statement that is due.
type step struct {
	guid, database string
	// want is the witness that the session has afterwards, "" for none.
	want string
	// gone is the witness being removed as unreachable; "" if the step has another reason.
	gone string
	why  string
}

func (s step) statement() sqlserver.Statement {
	if s.want == "" {
		return sqlserver.WitnessOff(s.database)
	}
	return sqlserver.WitnessSet(s.database, s.want)
}

// decide returns the due steps, at most one per session, or the reason why they must wait. All steps wait while
// any session is not SYNCHRONIZED: SQL Server would refuse to set a witness, and such a session needs its witness
// to decide which partner continues.
func decide(rows []sqlserver.MirroringRow, m *tracker, now time.Time) ([]step, string) {
	var due []step
	for _, r := range rows {
		s := m.sessions[r.GUID]
		if s == nil || r.Role != sqlserver.RolePrincipal || s.mismatches > 0 || now.Before(s.retryAt) {
			continue
		}
		if one, ok := m.nextStep(s, r, now); ok {
			due = append(due, one)
		}
	}
	if len(due) == 0 {
		return nil, ""
	}
	for _, r := range rows {
		if r.State != sqlserver.StateSynchronized {
			return nil, fmt.Sprintf("%s is %s: witnesses are changed only while everything is SYNCHRONIZED",
				r.Database, r.State)
		}
		if r.Safety != sqlserver.SafetyIsFull {
			return nil, fmt.Sprintf("%s has SAFETY %s: witnesses are changed only while it is FULL", r.Database, r.Safety)
		}
	}
	return due, ""
}

// nextStep returns the step that a session needs on its principal, if any.
func (m *tracker) nextStep(s *Session, r sqlserver.MirroringRow, now time.Time) (step, bool) {
	one := step{guid: r.GUID, database: r.Database}
	switch s.Stand {
	case WitnessPreferred, WitnessSpare:
		if away := s.goneAt.Sub(s.gone); !s.gone.IsZero() && away >= m.cfg.Patience {
			one.gone = r.Witness
			one.why = fmt.Sprintf("the witness %s has been gone for %v", r.Witness, away.Round(time.Second))
			return one, true
		}
		if s.Stand == WitnessSpare && m.mayReturn(s, now) {
			one.why = fmt.Sprintf("the preferred witness %s has been reachable for %v; restoring it", s.Home,
				m.reachableFor(s.Home, now).Round(time.Second))
			return one, true
		}
		return step{}, false
	case WitnessRemoved:
		one.want, one.why = m.chooseWitness(s, now)
		return one, one.want != ""
	default:
		return step{}, false
	}
}

// chooseWitness returns the preferred witness if it has been reachable long enough, or else the first reachable
// spare.
func (m *tracker) chooseWitness(s *Session, now time.Time) (address, why string) {
	if m.mayReturn(s, now) {
		return s.Home, fmt.Sprintf("the preferred witness has been reachable for %v",
			m.reachableFor(s.Home, now).Round(time.Second))
	}
	for _, spare := range m.cfg.Spares {
		if !sqlserver.SamePartnerAddress(spare, s.Home) && m.reachableFor(spare, now) >= 0 && !m.isExcluded(spare, now) {
			return spare, "the spare is reachable"
		}
	}
	return "", ""
}

func (m *tracker) mayReturn(s *Session, now time.Time) bool {
	return s.Home != "" && m.reachableFor(s.Home, now) >= m.cfg.ReturnAfter && !m.isExcluded(s.Home, now)
}

// The backoff after failed steps.
const (
	transientRetryDelay = 2 * time.Second
	defaultRetryDelay   = 10 * time.Second
	maxRetryDelay       = 5 * time.Minute
	operatorRetryDelay  = 10 * time.Minute
	maxDoublings        = 6
)

// recordResult records the success or failure of a step.
func (m *tracker) recordResult(one step, err error, now time.Time) {
	s := m.sessions[one.guid]
	if s == nil {
		return
	}
	s.Intent = nil
	if err == nil {
		s.failures = 0
		s.retryAt = time.Time{}
		s.Witness = one.want
		s.gone = time.Time{}
		s.goneAt = time.Time{}
		if one.gone != "" {
			// Its port may answer although the sessions cannot use it.
			m.excludeUntil(one.gone, now.Add(m.cfg.ReturnAfter))
		}
		switch {
		case one.want == "":
			s.Stand = WitnessRemoved
		case sqlserver.SamePartnerAddress(one.want, s.Home):
			s.Stand = WitnessPreferred
		default:
			s.Stand = WitnessSpare
		}
		return
	}
	s.failures++
	class := sqlserver.ClassOf(err)
	if errors.Is(err, errNotDone) {
		class = sqlserver.ClassRetry
	}
	s.retryAt = now.Add(backoffFor(class, s.failures))
	if one.want == "" {
		return
	}
	switch class {
	case sqlserver.ClassWrongHost, sqlserver.ClassNotMirrored:
	case sqlserver.ClassHuman:
		m.excludeUntil(one.want, now.Add(max(operatorRetryDelay, m.cfg.ReturnAfter)))
	default:
		// Try another witness next.
		m.excludeUntil(one.want, now.Add(min(2*s.retryAt.Sub(now), maxRetryDelay)))
	}
}

func backoffFor(class sqlserver.Class, failures int) time.Duration {
	first := defaultRetryDelay
	switch class {
	case sqlserver.ClassRetry:
		first = transientRetryDelay
	case sqlserver.ClassWrongHost, sqlserver.ClassNotMirrored:
		return 0 // The next poll shows that this host is no longer the principal.
	case sqlserver.ClassHuman, sqlserver.ClassLogin:
		return operatorRetryDelay
	default:
	}
	return min(first<<min(failures-1, maxDoublings), maxRetryDelay)
}
