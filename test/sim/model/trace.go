package main

import (
	"fmt"
	"strings"
)

// tracer formats a path through the states, with faults in capitals and their effects indented.
type tracer struct {
	strings.Builder
	former string
}

func (t *tracer) writeLine(s *state, text string) {
	_, _ = fmt.Fprintf(t, "%4.0f s  %s\n", (s.now - origin).Seconds(), text)
}

func (t *tracer) writeMove(s *state, m move) {
	t.writeLine(s, m.describe(s))
	s.note = func(format string, args ...any) {
		_, _ = fmt.Fprintf(t, "          %s\n", fmt.Sprintf(format, args...))
	}
}

// writeState adds a line with the record and the hosts' states if they have changed.
func (t *tracer) writeState(s *state) {
	var hosts []string
	for x := range s.count {
		h := s.hosts[x]
		word := "closed"
		if s.isOpen(x) {
			word = "OPEN"
		}
		life := ""
		if !h.alive {
			life = ", agent dead"
		} else if h.frozen {
			life = ", agent frozen"
		}
		hosts = append(hosts, fmt.Sprintf("%v: file epoch %d of %s, %s%s", x, h.file.Epoch, h.file.Primary, word, life))
	}
	r := s.record
	now := fmt.Sprintf("record: epoch %d of %s, %v, revision %v | %s", r.Epoch, r.Primary, r.Right, r.Revision,
		strings.Join(hosts, " | "))
	if now != t.former {
		_, _ = fmt.Fprintf(t, "          [%s]\n", now)
		t.former = now
	}
}
