package transcripttest

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
)

const (
	// An answer is settled if it was seen for settledFor, or settledAfter the last change.
	settledFor   = 250 * time.Millisecond
	settledAfter = time.Second
	// reconnectTimeout is how long instances may take to find each other once they can.
	reconnectTimeout = 3 * time.Second
)

type actionKind int

const (
	actionEvent actionKind = iota
	actionQuery
	actionSend  // a command begins
	actionAwait // it ends
)

// action is one thing that the replay does.
type action struct {
	kind  actionKind
	entry int           // index in the transcript
	at    time.Duration // since the recording began
	// required is true if the fake must give the recorded answer. Otherwise only columns are compared.
	required bool
	// background marks a write or a lease renewal that ran beside other statements.
	background bool
	// leeway is set for an answer that had not settled.
	leeway *leeway
	// sinceChange is the time since the last change.
	sinceChange time.Duration
}

func fromMicros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }

// planner decides what a transcript requires of the fake. It is pure.
type planner struct {
	entries    []transcript.Entry
	concurrent map[string]bool // steps in which statements overlap
	changes    []int           // indexes of the entries that change an instance's state
	transient  *regexp.Regexp
	apart      *regexp.Regexp
}

// planActions orders the replay by the recorded times. A command is sent at its start and awaited at its end, so that
// one that waits for a later one does so again.
func planActions(entries []transcript.Entry) []action {
	p := planner{
		entries: entries, concurrent: map[string]bool{},
		apart:     regexp.MustCompile(`^(DISCONNECTED|NOT SYNCHRONIZING)$`),
		transient: regexp.MustCompile(`^(SYNCHRONIZING|INITIALIZING|REVERTING|RECOVERING|PENDING.*|.*_IN_PROGRESS)$`),
	}
	var busyUntil int64
	for n, e := range entries {
		if e.Start < busyUntil && entries[n-1].Step == e.Step {
			p.concurrent[e.Step] = true
		}
		busyUntil = max(busyUntil, e.End)
	}
	for n, e := range entries {
		if !e.IsQuery() && !e.IsWrite() && !p.isBackground(e) && !isUnsent(e) {
			p.changes = append(p.changes, n)
		}
	}
	var actions []action
	for n, e := range entries {
		a := action{entry: n, at: fromMicros(e.Start), required: true, background: p.isBackground(e)}
		switch {
		case e.Event != "":
			actions = append(actions, a)
		case isUnsent(e), e.IsQuery() && isUnanswered(e), !e.IsQuery() && p.failedByRace(n):
		case e.IsQuery():
			actions = append(actions, p.planQuery(n))
		default:
			a.kind, a.required = actionSend, p.outcomeRequired(e)
			actions = append(actions, a)
			a.kind, a.at = actionAwait, fromMicros(e.End)
			actions = append(actions, a)
		}
	}
	slices.SortStableFunc(actions, func(a, b action) int { return cmp.Compare(a.at, b.at) })
	return actions
}

func isUnsent(e transcript.Entry) bool     { return e.Error != nil && e.Error.Unsent }
func isUnanswered(e transcript.Entry) bool { return e.Error != nil && len(e.Error.Numbers) == 0 }

func (p planner) isBackground(e transcript.Entry) bool {
	renewal := strings.Contains(e.Text, "ALTER AVAILABILITY GROUP") && strings.Contains(e.Text, "LEASE")
	return p.concurrent[e.Step] && (e.IsWrite() || renewal)
}

// outcomeRequired reports whether a command must end as it was recorded. Getting no answer counts only if the server
// let it wait; and a background command that ran beside a change may have won a race that it loses in the replay.
func (p planner) outcomeRequired(e transcript.Entry) bool {
	if isUnanswered(e) {
		return !p.concurrent[e.Step] && fromMicros(e.End-e.Start) >= settledFor
	}
	return !p.isBackground(e) || !slices.ContainsFunc(p.changes, func(n int) bool {
		return e.End >= p.entries[n].Start && fromMicros(e.Start-p.entries[n].End) <= settledFor
	})
}

// failedByRace reports whether a command was refused only because of its timing. It had no effect then, and would have
// one if the fake were a little ahead.
func (p planner) failedByRace(n int) bool {
	e := p.entries[n]
	if e.Error == nil || isUnanswered(e) {
		return false
	}
	if p.isBackground(e) || p.concurrent[e.Step] && p.isReconnecting(n) {
		return true
	}
	for _, later := range p.entries[n+1:] {
		switch {
		case later.Step != e.Step:
			return false
		case later.Key() == e.Key() && later.Error == nil:
			return true
		case later.Key() != e.Key() && !later.IsQuery() && !p.isBackground(later):
			return false
		}
	}
	return false
}

// planQuery places a query at the last time that its answer was seen, and requires that answer unless the server
// was still changing: the query got another answer before the next change, ran beside a change, or caught a
// transient state.
func (p planner) planQuery(n int) action {
	e := p.entries[n]
	a := action{kind: actionQuery, entry: n, at: fromMicros(max(e.Start, e.Last))}
	next, _ := slices.BinarySearch(p.changes, n)
	end := len(p.entries)
	if next < len(p.changes) {
		end = p.changes[next]
		change := p.entries[end].Start
		if e.End > change {
			a.at = fromMicros(e.Start)
			return a
		}
		a.at = min(a.at, fromMicros(change))
	}
	var changed int64
	for _, earlier := range p.changes[:next] {
		changed = max(changed, p.entries[earlier].End)
	}
	a.sinceChange = a.at - fromMicros(changed)
	superseded := slices.ContainsFunc(p.entries[n+1:end], func(later transcript.Entry) bool {
		return later.Text == e.Text && later.Key() == e.Key() && later.Step == e.Step
	})
	settled := a.at-fromMicros(e.Start) >= settledFor || a.sinceChange >= settledAfter
	a.required = !superseded && a.sinceChange >= 0 && !hasMatch(e, p.transient) && (settled || !p.concurrent[e.Step])
	if p.isReconnecting(n) && hasMatch(e, p.apart) {
		a.required = false
	}
	if a.required && !settled {
		a.leeway = p.leewayOf(n)
	}
	return a
}

// leeway has the recorded answers to the same query before and after one that had not settled.
type leeway struct{ before, after transcript.Entry }

func (p planner) leewayOf(n int) *leeway {
	e, l := p.entries[n], &leeway{}
	same := func(other transcript.Entry) bool {
		return other.Text == e.Text && other.Error == nil && other.Key() == e.Key()
	}
	for _, earlier := range slices.Backward(p.entries[:n]) {
		if same(earlier) {
			l.before = earlier
			break
		}
	}
	if next := slices.IndexFunc(p.entries[n+1:], same); next >= 0 {
		l.after = p.entries[n+1+next]
	}
	return l
}

// allows reports whether the fake may only be ahead of the recorded server: that was still reconnecting, or still had
// its former value and was next seen with the fake's.
func (l *leeway) allows(column transcript.Column, recorded, fake *string) bool {
	if l == nil {
		return false
	}
	if recorded != nil && slices.Contains([]string{"DISCONNECTED", "NOT_HEALTHY", "PARTIALLY_HEALTHY"}, *recorded) {
		return true
	}
	return hasValue(l.before, column, recorded) && hasValue(l.after, column, fake)
}

func hasValue(e transcript.Entry, column transcript.Column, value *string) bool {
	for _, result := range e.Results {
		n := slices.Index(result.Columns, column)
		if n >= 0 && slices.ContainsFunc(result.Rows, func(row []*string) bool {
			return row[n] == value || row[n] != nil && value != nil && *row[n] == *value
		}) {
			return true
		}
	}
	return false
}

// isReconnecting reports whether an entry closely follows a change that lets instances find each other again.
func (p planner) isReconnecting(n int) bool {
	next, _ := slices.BinarySearch(p.changes, n)
	if next == 0 {
		return false
	}
	e, change := p.entries[n], p.entries[p.changes[next-1]]
	rejoins := change.Event == transcript.EventStart || change.Event == transcript.EventHeal ||
		strings.Contains(change.Text, "ROLE = SECONDARY") || strings.Contains(change.Text, "STATE = STARTED")
	return rejoins && fromMicros(max(e.Start, e.Last)-change.End) < reconnectTimeout
}

// hasMatch reports whether an answer has a value that matches.
func hasMatch(e transcript.Entry, words *regexp.Regexp) bool {
	for _, result := range e.Results {
		for _, value := range slices.Concat(result.Rows...) {
			if value != nil && words.MatchString(*value) {
				return true
			}
		}
	}
	return false
}
