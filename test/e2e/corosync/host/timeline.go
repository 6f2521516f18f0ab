package host

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file reads from the logs of corosync, corosync-qdevice and Pacemaker what a cluster node did and when.

// endMark is the only line that the lab adds to a log, since a killed process cannot record its own end.
const endMark = "[LAB   ] the process has ended"

// FormatEnd returns the log line that records the end of a process.
func FormatEnd(at time.Time) string { return at.UTC().Format(time.StampMilli) + " " + endMark }

// State is corosync's state on one node. The zero value means that corosync does not run.
type State struct {
	Members int
	Settled bool // corosync has stopped waiting for the vote in this ring
	Quorate bool
	// Alone is true once the node has settled in a ring of its own. Until then, Quorate is left from the ring of both.
	Alone bool
}

// Holds reports whether the node counts the vote in a ring of its own. Nothing else makes one of two nodes quorate.
func Holds(s State) bool { return s.Alone && s.Quorate }

// IsRefused reports whether the node has settled alone without the vote.
func IsRefused(s State) bool { return s.Alone && !s.Quorate }

// IsJoined reports whether the node has settled in a ring of both nodes.
func IsJoined(s State) bool { return s.Members == 2 && s.Settled && s.Quorate }

// IsQuorate reports whether the node may run resources.
func IsQuorate(s State) bool { return s.Quorate }

// LacksQuorum is the opposite of [IsQuorate].
func LacksQuorum(s State) bool { return !s.Quorate }

// Span is a period of time. It may be shorter than the log's resolution, and so have no length.
type Span struct{ From, To time.Time }

// Entry is a state and its duration.
type Entry struct {
	State
	Span
}

// Timeline is the history of a node. It has no gaps, and at least one entry.
type Timeline []Entry

// ParseTimeline reads corosync's log, which has high-resolution timestamps in UTC. The last state lasts until now.
func ParseTimeline(log string, now time.Time) Timeline {
	t := Timeline{{Span: Span{To: now}}}
	for line := range strings.Lines(log) {
		last := &t[len(t)-1]
		next := applyLine(last.State, line)
		if next == last.State {
			continue
		}
		if at, ok := parseTime(line, now); ok {
			last.To = latest(at, last.From)
			t = append(t, Entry{next, Span{last.To, now}})
		}
	}
	return t
}

func applyLine(s State, line string) State {
	switch {
	case strings.Contains(line, "Sync members[1]"):
		s.Members, s.Settled = 1, false
	case strings.Contains(line, "Sync members[2]"):
		s.Members, s.Settled, s.Alone = 2, false, false
	case strings.Contains(line, "Completed service synchronization"):
		s.Settled, s.Alone = true, s.Members == 1
	case strings.Contains(line, "within the primary component"):
		s.Quorate = true
	case strings.Contains(line, "within the non-primary component"):
		s.Quorate = false
	case strings.Contains(line, endMark):
		return State{}
	}
	return s
}

// parseTime reads the timestamp of a line from the past months. Timestamps have no year.
func parseTime(line string, now time.Time) (time.Time, bool) {
	at, err := time.Parse(time.StampMilli, line[:min(len(line), len(time.StampMilli))])
	year := now.UTC().Year()
	if at.Month() > now.UTC().Month() {
		year--
	}
	return at.AddDate(year, 0, 0), err == nil
}

// Last returns the current state.
func (t Timeline) Last() Entry { return t[len(t)-1] }

// Select returns the periods after since in which a condition held.
func (t Timeline) Select(condition func(State) bool, since time.Time) (spans []Span) {
	for _, e := range t {
		if condition(e.State) && e.To.After(since) {
			spans = append(spans, Span{latest(e.From, since), e.To})
		}
	}
	return spans
}

// Intersect returns the periods that are in both lists. Periods that only touch have nothing in common.
func Intersect(first, second []Span) (spans []Span) {
	for _, a := range first {
		for _, b := range second {
			if a.From.Before(b.To) && b.From.Before(a.To) {
				spans = append(spans, Span{latest(a.From, b.From), earliest(a.To, b.To)})
			}
		}
	}
	return spans
}

// Sum adds up the lengths of periods.
func Sum(spans []Span) (total time.Duration) {
	for _, s := range spans {
		total += s.To.Sub(s.From)
	}
	return total
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }

// LastVote returns what corosync-qdevice casts according to its debug log: ACK, NACK, or nothing.
func LastVote(log string) (vote string) {
	for line := range strings.Lines(log) {
		if _, cast, ok := strings.Cut(line, "ms voting "); ok {
			vote = strings.TrimRight(cast, ".\n")
		} else if strings.Contains(line, "Cast vote timer is now stopped") || strings.Contains(line, endMark) {
			vote = ""
		}
	}
	return vote
}

// CountConnections returns how often corosync-qdevice has connected according to its debug log.
func CountConnections(log string) int { return strings.Count(log, "Sending preinit msg") }

var operationPattern = regexp.MustCompile(`Result of (start|stop) operation for (\S+) on \S+ (\w+)`)

// ListOperations returns the starts and stops of resources in Pacemaker's log, each like "start dummy ok".
func ListOperations(log string) (operations []string) {
	for _, match := range operationPattern.FindAllStringSubmatch(log, -1) {
		operations = append(operations, strings.Join(match[1:], " "))
	}
	return operations
}
