package agents

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// TestBatches: no message is lost or reordered, and no batch exceeds the size limit.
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
		if size > limits.BatchBytes+limits.HeartbeatBytes {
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
			t.Fatalf("message %d differs", i)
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

// TestSlowRelay: while the leader does not read, only each session's newest heartbeat is queued, and no session
// displaces another. Hellos, heartbeats and ends stay in order.
func TestSlowRelay(t *testing.T) {
	for _, tt := range []struct{ name, steps, want string }{
		// +1 begins session 1, 1 is a heartbeat of it, -1 ends it, and | is the leader's reading; 1.3 is the heartbeat of
		// step 3.
		{"the newest heartbeat", "+1 1 1 +2 2 1 1", "+1 1.7 +2 2.5"},
		{"one that was read already", "+1 1 | 1 1", "+1 1.2 | 1.5"},
		{"an end", "+1 1 +2 | 2 1 1 -1 2", "+1 1.2 +2 | 2.9 1.7 -1"},
		{"an end without a heartbeat", "+1 | -1", "+1 | -1"},
		{"ended before its hello was sent", "+1 +2 1 2 -1", "+2 2.4"},
		{"many short sessions", strings.Repeat("+1 1 -1 ", 1000) + "+2 2", "+2 2.3002"},
		{"a flood beside a good one", "+1 +2 2" + strings.Repeat(" 1", 30_000), "+1 1.30003 +2 2.3"},
	} {
		r := newRelay()
		joined := map[string]leaderSession{}
		var received []string
		for i, step := range strings.Fields(tt.steps + " |") {
			number, _ := strconv.ParseUint(strings.TrimLeft(step, "+-|"), 10, 64)
			switch step[0] {
			case '+':
				joined[step[1:]] = r.openSession(newSession(number, leader.Agent{Host: "a", ID: "i", Start: "1"}))
			case '-':
				joined[step[1:]].closeSession()
			case '|':
				received = append(received, relayedSteps(r.takeBatch()))
			default:
				m := &witnessv1.Heartbeat{Sequence: uint64(i + 1)}
				joined[step].passHeartbeat(m, leader.Heartbeat{})
			}
		}
		if got := strings.Join(received, " | "); got != tt.want {
			t.Errorf("%s: the leader receives %.200q, want %q", tt.name, got, tt.want)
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
