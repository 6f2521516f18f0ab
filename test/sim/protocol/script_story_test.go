package protocol

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// story collects the events that are not printed yet. Its sources are the trace, the hosts that admit clients,
// and the acknowledged writes.
type story struct {
	lines  []sentence
	traced int // lines of the trace that were read
	acked  int // acknowledged writes that were read
	open   map[string]bool
	host   string        // that acknowledged the last write
	last   time.Duration // when
	silent bool          // the write stall is already in the transcript
	begun  map[string]int
}

// sentence is one transcript line with its simulated time. Answers to queries have no time.
type sentence struct {
	at      time.Duration
	text    string
	untimed bool
	tries   int
}

// stall is how long no write is acknowledged before the story reports it. Clients write every 10 ms.
const stall = 50 * time.Millisecond

func (s *story) add(at time.Duration, format string, args ...any) {
	s.lines = append(s.lines, sentence{at: at, text: fmt.Sprintf(format, args...), tries: 1})
}

// answer puts the answer to a question after everything that happened before it.
func (s *story) answer(now time.Duration, format string, args ...any) {
	s.lines = append(s.lines, sentence{at: now, text: fmt.Sprintf(format, args...), untimed: true})
}

// observe collects new events from the simulation.
func (s *story) observe(sc *script) {
	w := sc.w
	for ; s.traced < len(w.trace); s.traced++ {
		s.readTraceLine(w, w.trace[s.traced])
	}
	for _, name := range pairHosts(w) {
		open := w.hosts[name].db.isOpen()
		if s.open == nil || open == s.open[name] {
			continue
		}
		if open {
			s.add(w.now, "%s is open to clients", name)
		} else {
			s.add(w.now, "%s is closed to clients", name)
		}
	}
	s.recordOpenHosts(w)
	for ; s.acked < len(w.acked); s.acked++ {
		a := w.acked[s.acked]
		if s.host != "" && (a.host != s.host || a.at-s.last > stall) {
			s.add(a.at, "%s acknowledges writes, after %.2f s without", a.host, (a.at - s.last).Seconds())
		}
		s.host, s.last, s.silent = a.host, a.at, false
	}
	if !s.silent && s.host != "" && w.now-s.last > stall {
		s.silent = true
		s.add(max(s.last+writing, sc.zero), "no write is acknowledged from here on")
	}
}

// pairHosts are the hosts of the pair that the scenario is about.
func pairHosts(w *world) []string { return slices.Sorted(maps.Keys(w.hosts)) }

// recordOpenHosts records which hosts admit clients.
func (s *story) recordOpenHosts(w *world) {
	s.open = map[string]bool{}
	for name, h := range w.hosts {
		s.open[name] = h.db.isOpen()
	}
}

// forget drops the unprinted lines.
func (s *story) forget() { s.lines, s.begun = nil, nil }

// readTraceLine converts a trace line to a transcript line, or drops it.
func (s *story) readTraceLine(w *world, line string) {
	seconds, err := strconv.ParseFloat(strings.TrimSpace(line[:9]), 64)
	if err != nil {
		panic(fmt.Sprintf("the trace has a line without a time: %q", line))
	}
	at := time.Duration(seconds*1000+0.5) * time.Millisecond
	text := strings.TrimSpace(line[9:])
	for _, other := range w.pairs[1:] {
		if strings.HasPrefix(text, other.record.Name+" ") {
			return // asked for with "who serves"
		}
	}
	text = strings.TrimPrefix(text, w.logPrefix())
	for _, known := range []string{"witness lost", "database of ", "agent of ", "host ", "data of ", "VIOLATION",
		"operator was refused"} {
		if strings.HasPrefix(text, known) {
			return // already printed by a step
		}
	}
	if rest, ok := strings.CutPrefix(text, w.record.Name+": "); ok {
		if !strings.Contains(rest, " announced ") {
			s.add(at, "witness: %s", rest)
		}
		return
	}
	if rest, ok := strings.CutPrefix(text, "leader of term "); ok {
		s.add(at, "witness: new leader (term %s)", rest)
		return
	}
	if begun, ok := strings.CutSuffix(text, " begins"); ok {
		host, op, _ := strings.Cut(begun, ": ")
		s.addOperation(w, at, host, op)
		return
	}
	s.add(at, "%s", text)
}

// addOperation prints a database operation once, with its number of attempts.
func (s *story) addOperation(w *world, at time.Duration, host, op string) {
	words := map[string]string{
		"promote": "database is made primary", "hold commits": "database is made to hold commits for its mirror",
		"release commits": "commits stop waiting for the mirror", "follow": "database is made to follow",
		"hand over": "database hands over", "stop": "makes sure that its database is stopped",
		"let go": "database is let go of",
	}
	text := host + ": " + op
	if words[op] != "" {
		text = host + ": " + words[op]
	}
	if op == "promote" && w.hosts[host].db.primary {
		text = host + ": database is primary already; restart gate and holding of commits are put in place"
	}
	if i, again := s.begun[host]; again && s.lines[i].text == text {
		s.lines[i].tries++
		return
	}
	s.add(at, "%s", text)
	if s.begun == nil {
		s.begun = map[string]int{}
	}
	s.begun[host] = len(s.lines) - 1
}

// flushText returns the unprinted lines, with times relative to zero.
func (s *story) flushText(zero time.Duration) string {
	// Order by time, because some events are detected late.
	slices.SortStableFunc(s.lines, func(x, y sentence) int { return int(x.at - y.at) })
	var out strings.Builder
	for _, l := range s.lines {
		switch {
		case l.untimed:
			fmt.Fprintf(&out, "%s\n", l.text)
		case l.tries > 1:
			fmt.Fprintf(&out, "%+6.2f  %s (%d times)\n", (l.at - zero).Seconds(), l.text, l.tries)
		default:
			fmt.Fprintf(&out, "%+6.2f  %s\n", (l.at - zero).Seconds(), l.text)
		}
	}
	s.forget()
	return out.String()
}
