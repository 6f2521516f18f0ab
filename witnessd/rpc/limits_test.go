package rpc

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestCheckName(t *testing.T) {
	for name, ok := range map[string]bool{
		"db1": true, "DB-1_x.example.net": true, strings.Repeat("a", 63): true,
		"": false, "-x": false, ".x": false, "a b": false, "a/b": false, "ä": false, strings.Repeat("a", 64): false,
	} {
		if got := checkName("host", name) == nil; got != ok {
			t.Errorf("checkName(%q) = %v", name, got)
		}
	}
}

// TestCut never leaves half a character: protobuf refuses it.
func TestCut(t *testing.T) {
	long := []string{strings.Repeat("a", 2000), strings.Repeat("ä", 2000), "a" + strings.Repeat("日", 800)}
	for _, s := range append(long, "short") {
		got := cut(s)
		if len(got) > maxText || !utf8.ValidString(got) || !strings.HasPrefix(s, got) || len(s) <= maxText && got != s {
			t.Errorf("cut a text of %d bytes to %d", len(s), len(got))
		}
	}
}

// TestBatches: nothing is lost or moved, and no piece is larger than a message may be.
func TestBatches(t *testing.T) {
	var all []*witnessv1.SessionEnd
	for i := range 50 {
		all = append(all, &witnessv1.SessionEnd{Reason: string(rune('A' + i)), Detail: strings.Repeat("x", i*5000)})
	}
	var got []*witnessv1.SessionEnd
	pieces := 0
	err := sendBatches(all, func(piece []*witnessv1.SessionEnd) error {
		size := 0
		for _, m := range piece {
			size += len(m.GetDetail())
		}
		if size > batchSize+maxBeat {
			t.Errorf("a piece of %d bytes", size)
		}
		got, pieces = append(got, piece...), pieces+1
		return nil
	})
	if err != nil || len(got) != len(all) || pieces < 2 {
		t.Errorf("%d of %d messages in %d pieces, %v", len(got), len(all), pieces, err)
	}
	for i := range got {
		if got[i] != all[i] {
			t.Fatalf("message %d is another", i)
		}
	}
	full := errors.New("full")
	if err := sendBatches(all, func([]*witnessv1.SessionEnd) error { return full }); !errors.Is(err, full) {
		t.Errorf("got %v, want %v", err, full)
	}
	if err := sendBatches(nil, func([]*witnessv1.SessionEnd) error { return full }); err != nil {
		t.Errorf("nothing to send: %v", err)
	}
}

// TestSlowSession: an agent that does not read loses answers, and nobody waits for it.
func TestSlowSession(t *testing.T) {
	s := newSession(1, arbiter.Agent{Host: "a"})
	for i := range 1000 {
		s.Answer(arbiter.Answer{Sequence: uint64(i)})
		s.Nudge()
	}
	s.End(&pair.Refusal{Reason: "FIRST"})
	s.End(&pair.Refusal{Reason: "SECOND"})
	m := s.takeOutbox()
	why, ok := errors.AsType[*pair.Refusal](m.end)
	if len(m.answers) != sessionRoom || !m.nudge || !ok || why.Reason != "FIRST" {
		t.Errorf("%d answers wait, a nudge: %t, ended by %v", len(m.answers), m.nudge, m.end)
	}
}

// TestSlowRelay: while the leader does not read, of each session only the newest heartbeat waits for it, and nobody's
// gives way to another's. Beginnings, heartbeats and ends come in order.
func TestSlowRelay(t *testing.T) {
	for _, tt := range []struct{ name, steps, want string }{
		// +1 begins session 1, 1 is a heartbeat of it, -1 ends it, and | is the leader's reading; 1.3 is the heartbeat of
		// step 3.
		{"the newest heartbeat", "+1 1 1 +2 2 1 1", "+1 1.7 +2 2.5"},
		{"one that was read already", "+1 1 | 1 1", "+1 1.2 | 1.5"},
		{"an end", "+1 1 +2 | 2 1 1 -1 2", "+1 1.2 +2 | 2.9 1.7 -1"},
		{"an end without a heartbeat", "+1 | -1", "+1 | -1"},
		{"came and went before it was told", "+1 +2 1 2 -1", "+2 2.4"},
		{"a crowd that comes and goes", strings.Repeat("+1 1 -1 ", 1000) + "+2 2", "+2 2.3002"},
		{"a flood beside a good one", "+1 +2 2" + strings.Repeat(" 1", 30_000), "+1 1.30003 +2 2.3"},
	} {
		r := newRelay()
		joined := map[string]leaderSession{}
		var told []string
		for i, step := range strings.Fields(tt.steps + " |") {
			number, _ := strconv.ParseUint(strings.TrimLeft(step, "+-|"), 10, 64)
			switch step[0] {
			case '+':
				joined[step[1:]] = r.openSession(newSession(number, arbiter.Agent{Host: "a", ID: "i", Start: "1"}))
			case '-':
				joined[step[1:]].closeSession()
			case '|':
				told = append(told, relayedSteps(r.takeBatch()))
			default:
				m := &witnessv1.Heartbeat{Sequence: uint64(i + 1)}
				joined[step].passHeartbeat(m, arbiter.Heartbeat{})
			}
		}
		if got := strings.Join(told, " | "); got != tt.want {
			t.Errorf("%s: the leader is told %.200q, want %q", tt.name, got, tt.want)
		}
	}
}

// relayedSteps writes a relay's batch as TestSlowRelay does.
func relayedSteps(batch []*witnessv1.RelayedRequest) string {
	var steps []string
	for _, m := range batch {
		switch {
		case m.GetHello() != nil:
			steps = append(steps, fmt.Sprintf("+%d", m.GetSession()))
		case m.GetHeartbeat() != nil:
			steps = append(steps, fmt.Sprintf("%d.%d", m.GetSession(), m.GetHeartbeat().GetSequence()))
		case m.GetEnd() != nil:
			steps = append(steps, fmt.Sprintf("-%d", m.GetSession()))
		}
	}
	return strings.Join(steps, " ")
}

// TestHooksAreCut: what an agent says of its hooks is short and on one line, however much a command printed.
func TestHooksAreCut(t *testing.T) {
	m := &witnessv1.PairReport{}
	for n := range uint64(100) {
		m.Hooks = append(m.Hooks, &witnessv1.HookResult{Sequence: n + 1, Event: strings.Repeat("e", 1000),
			Command: strings.Repeat("ç", 1000), Detail: strings.Repeat(" exit\n\tstatus\x00 1 \u2028", 1000)})
	}
	r, bad := toReport(m)
	if bad != nil {
		t.Fatal(bad)
	}
	if len(r.Hooks) != maxHooks || r.Hooks[0].Sequence != 1 {
		t.Errorf("%d hooks from %d on, want the %d oldest", len(r.Hooks), r.Hooks[0].Sequence, maxHooks)
	}
	for _, h := range r.Hooks {
		if len(h.Event) > maxName || len(h.Command) > maxCommand || len(h.Detail) > maxHookText ||
			!utf8.ValidString(h.Command) ||
			!strings.HasPrefix(h.Detail, "exit status 1 exit status 1 ") {
			t.Errorf("got %+v", h)
		}
	}
}
