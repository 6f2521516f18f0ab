package webhook

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	fast = "fast.example"
	slow = "slow.example"
)

// TestDelivered: a new webhook starts at the current event, gets the events that it selects, and its cursor is
// saved.
func TestDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		g.addEvents(5, pair.FactArmed) // sequences 2 to 6
		all, some := newHook("fast"), newHook("slow")
		some.Events, some.Pairs = []string{"EXPOSED", "PROMOTED"}, []string{"payroll-*", "sal*"}
		none := newHook("none")
		none.Pairs = []string{"payroll-*"}
		registry := g.makeLeader("n1", all, some, none)
		synctest.Sleep(time.Second)
		if n := len(g.inbox.deliveriesTo(fast)); n > 0 {
			t.Errorf("%d earlier events were delivered", n)
		}
		g.addEvents(1, pair.FactArmed)
		g.addEvents(1, pair.FactExposed)
		synctest.Sleep(100 * time.Millisecond)
		g.inbox.checkDelivered(t, fast, 7, 8)
		g.inbox.checkDelivered(t, slow, 8, 8)
		if n := len(g.inbox.deliveriesTo("none.example")); n > 0 {
			t.Errorf("%d events of another pair", n)
		}
		synctest.Sleep(3 * time.Second)
		for name, want := range map[string]uint64{"fast": 8, "slow": 8, "none": 6} {
			if at, _ := g.anyLedger().Delivered(name); at != want {
				t.Errorf("%s is recorded at %d, want %d", name, at, want)
			}
		}
		if n := metricValue(t, registry, "witnessd_webhook_delivered_total", "fast"); n != 2 {
			t.Errorf("%v delivered by the metric, want 2", n)
		}
		if n := metricValue(t, registry, "witnessd_webhook_failed_total", "fast"); n != 0 {
			t.Errorf("%v failed by the metric", n)
		}
	})
}

// TestCursorsAreCoalesced: a busy history costs one entry a second, and filtered-out events almost none.
func TestCursorsAreCoalesced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		deaf := newHook("none")
		deaf.Pairs = []string{"other"}
		g.makeLeader("n1", newHook("fast"), newHook("slow"), deaf)
		synctest.Sleep(time.Second)
		begun := g.cursorWrites()
		for range 1000 {
			g.addEvents(1, pair.FactArmed)
			synctest.Sleep(10 * time.Millisecond)
		}
		if n := g.cursorWrites() - begun; n < 9 || n > 12 {
			t.Errorf("%d entries in 10 s", n)
		}
		synctest.Sleep(5 * time.Second)
		g.inbox.checkDelivered(t, fast, 2, 1001)
		g.inbox.checkDelivered(t, slow, 2, 1001)
		quiet := g.cursorWrites()
		synctest.Sleep(time.Hour)
		if n := g.cursorWrites(); n != quiet {
			t.Errorf("%d entries while nothing happened", n-quiet)
		}
		if at, _ := g.anyLedger().Delivered("none"); at < 1001 {
			t.Errorf("a webhook that wants nothing is at %d, and would fall out of the history", at)
		}
	})
}

// TestLeaderChange: the next leader resumes at the saved cursor, with duplicates but no gaps. The deposed leader
// keeps sending too.
func TestLeaderChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1", "n2")
		g.inbox.setResponder(slow, respondWith(200, 300*time.Millisecond))
		g.makeLeader("n1", newHook("fast"), newHook("slow"))
		synctest.Sleep(time.Second)
		for i := range 40 {
			g.addEvents(1, pair.FactArmed)
			synctest.Sleep(150 * time.Millisecond)
			if i == 20 {
				g.makeLeader("n2", newHook("fast"), newHook("slow"))
			}
			if i == 30 {
				g.stop("n1")
			}
		}
		synctest.Sleep(time.Minute)
		again := g.inbox.checkDelivered(t, fast, 2, 41)
		g.inbox.checkDelivered(t, slow, 2, 41)
		if again == 0 || again > 20 {
			t.Errorf("%d events were redelivered, want those of the last second and of two leaders", again)
		}
	})
}

// TestLeaderChangeBeforeTheFirst: a webhook that started under one leader misses no event from before the next
// leader.
func TestLeaderChangeBeforeTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1", "n2")
		g.inbox.setResponder(fast, respondWith(503, 0))
		g.makeLeader("n1", newHook("fast"))
		synctest.Sleep(time.Second)
		g.addEvents(3, pair.FactArmed)
		synctest.Sleep(10 * time.Second)
		g.stop("n1")
		g.addEvents(3, pair.FactArmed)
		g.inbox.setResponder(fast, nil)
		g.makeLeader("n2", newHook("fast"))
		synctest.Sleep(time.Second)
		g.inbox.checkDelivered(t, fast, 2, 7)
	})
}

// TestRestartOfAllNodes: what was delivered is in the snapshot.
func TestRestartOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1", "n2", "n3")
		g.makeLeader("n1", newHook("fast"))
		synctest.Sleep(time.Second)
		g.addEvents(10, pair.FactArmed)
		synctest.Sleep(5 * time.Second)
		g.restart()
		g.addEvents(5, pair.FactArmed)
		g.makeLeader("n3", newHook("fast"))
		synctest.Sleep(time.Second)
		if again := g.inbox.checkDelivered(t, fast, 2, 16); again > 0 {
			t.Errorf("%d events were redelivered, although they were recorded seconds before", again)
		}
	})
}

// TestDownForAnHour: retries back off, and a recovered receiver gets everything within a minute.
func TestDownForAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		g.inbox.setResponder(fast, respondWith(0, 0))
		registry := g.makeLeader("n1", newHook("fast"))
		synctest.Sleep(time.Second)
		g.addEvents(1, pair.FactPromoted)
		synctest.Sleep(8 * time.Second) // called at 0, 1, 3, 7 s, about
		if n := g.inbox.callCount(fast); n < 3 || n > 5 {
			t.Errorf("%d calls in 8 s", n)
		}
		for range 60 {
			g.addEvents(1, pair.FactArmed)
			synctest.Sleep(time.Minute)
		}
		if n := g.inbox.callCount(fast); n < 50 || n > 90 {
			t.Errorf("%d calls in an hour, want about one a minute", n)
		}
		if age := metricValue(t, registry, "witnessd_webhook_oldest_undelivered_seconds", "fast"); age < 3600 || age > 3610 {
			t.Errorf("the oldest is %v s old by the metric, want an hour", age)
		}
		if n := metricValue(t, registry, "witnessd_webhook_failed_total", "fast"); n != float64(g.inbox.callCount(fast)) {
			t.Errorf("%v failed by the metric", n)
		}
		g.inbox.setResponder(fast, nil)
		back := time.Now()
		synctest.Sleep(73 * time.Second)
		g.inbox.checkDelivered(t, fast, 2, 62)
		got := g.inbox.deliveriesTo(fast)
		t.Logf("%d events within %v of the receiver's return", len(got), got[len(got)-1].at.Sub(back))
		if age := metricValue(t, registry, "witnessd_webhook_oldest_undelivered_seconds", "fast"); age != 0 {
			t.Errorf("the oldest is %v s old by the metric, want none", age)
		}
	})
}

// TestSlowBesideFast: a slow or unresponsive receiver does not delay the others.
func TestSlowBesideFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		g.inbox.setResponder(slow, respondWith(200, 4*time.Second))
		g.inbox.setResponder("dead.example", respondWith(200, time.Hour))
		g.makeLeader("n1", newHook("slow"), newHook("dead"), newHook("fast"))
		synctest.Sleep(time.Second)
		start := time.Now()
		g.addEvents(100, pair.FactArmed)
		synctest.Sleep(time.Second)
		g.inbox.checkDelivered(t, fast, 2, 101)
		if n := len(g.inbox.deliveriesTo(slow)); n != 0 {
			t.Errorf("the slow one has %d", n)
		}
		synctest.Sleep(400 * time.Second)
		g.inbox.checkDelivered(t, slow, 2, 101)
		got := g.inbox.deliveriesTo(slow)
		if took := got[len(got)-1].at.Sub(start); took > 405*time.Second {
			t.Errorf("the slow one took %v for 100 calls of 4s", took)
		}
		if n := len(g.inbox.deliveriesTo("dead.example")); n != 0 {
			t.Errorf("calls that were given up count as delivered: %d", n)
		}
		stopped := time.Now()
		g.stop("n1")
		if took := time.Since(stopped); took > 100*time.Millisecond {
			t.Errorf("the end of the term waited %v for receivers", took)
		}
	})
}

// TestMissed: pruned events are reported by count, before the retained ones.
func TestMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		g.inbox.setResponder(fast, respondWith(503, 0))
		g.makeLeader("n1", newHook("fast"))
		synctest.Sleep(time.Second)
		g.addEvents(1, pair.FactPromoted) // 2, which the webhook holds
		synctest.Sleep(time.Second)
		g.addEvents(20_500, pair.FactArmed) // up to 20502; the history keeps 10,000
		g.inbox.setResponder(fast, nil)
		synctest.Sleep(2 * time.Minute)
		got := g.inbox.deliveriesTo(fast)
		if len(got) != 10_002 || got[0].sequence != 2 || got[1].kind != "missed" {
			t.Fatalf("got %d, first %+v, %+v", len(got), got[0], got[1])
		}
		missed := got[1].body
		if missed["count"] != "10500" || missed["first_sequence"] != "3" || missed["last_sequence"] != "10502" ||
			missed["webhook"] != "fast" || !strings.HasPrefix(got[1].id, "missed_3_10502_") {
			t.Errorf("got %v", got[1])
		}
		if got[2].sequence != 10_503 || got[10_001].sequence != 20_502 {
			t.Errorf("after the gap: %d to %d", got[2].sequence, got[10_001].sequence)
		}
	})
}

// TestAnswers checks how each response affects the next attempt.
func TestAnswers(t *testing.T) {
	asked := http.Header{"Retry-After": {"30"}}
	for _, tt := range []struct {
		name       string
		answer     func(int) (int, time.Duration, http.Header)
		calls      int // within 20 s
		wait, upTo time.Duration
	}{
		{"no connection", respondWith(0, 0), 5, 0, 0},
		{"500", respondWith(500, 0), 5, 0, 0},
		{"429", respondWith(429, 0), 5, 0, 0},
		{"408", respondWith(408, 0), 5, 0, 0},
		{"429 with Retry-After", func(int) (int, time.Duration, http.Header) { return 429, 0, asked }, 1,
			24 * time.Second, 36 * time.Second},
		{"404", respondWith(404, 0), 1, 4 * time.Minute, 6 * time.Minute},
		{"302", respondWith(302, 0), 1, 4 * time.Minute, 6 * time.Minute},
		{"410", respondWith(410, 0), 1, 48 * time.Minute, 72 * time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := newGroup(t, "n1")
				g.inbox.setResponder(fast, tt.answer)
				g.makeLeader("n1", newHook("fast"))
				synctest.Sleep(time.Second)
				g.addEvents(2, pair.FactArmed)
				start := time.Now()
				synctest.Sleep(20 * time.Second)
				if n := g.inbox.callCount(fast); n < tt.calls || n > tt.calls+1 {
					t.Errorf("%d calls in 20 s, want %d", n, tt.calls)
				}
				g.inbox.setResponder(fast, nil)
				for len(g.inbox.deliveriesTo(fast)) == 0 && time.Since(start) < 2*time.Hour {
					synctest.Sleep(100 * time.Millisecond)
				}
				if took := time.Since(start); tt.wait > 0 && (took < tt.wait || took > tt.upTo) {
					t.Errorf("called again after %v, want %v to %v", took, tt.wait, tt.upTo)
				}
				synctest.Sleep(time.Second)
				g.inbox.checkDelivered(t, fast, 2, 3)
			})
		})
	}
}

// TestLogFails: deliveries continue while proposals fail, and the cursor is saved afterwards.
func TestLogFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		g.makeLeader("n1", newHook("fast"))
		synctest.Sleep(time.Second)
		g.mu.Lock()
		g.fail = errors.New("too busy")
		g.mu.Unlock()
		g.addEvents(3, pair.FactArmed)
		synctest.Sleep(10 * time.Second)
		g.inbox.checkDelivered(t, fast, 2, 4)
		g.mu.Lock()
		g.fail = nil
		g.mu.Unlock()
		synctest.Sleep(2 * time.Second)
		if at, _ := g.anyLedger().Delivered("fast"); at != 4 {
			t.Errorf("recorded at %d, want 4", at)
		}
	})
}

// TestLog: the log shows a receiver's failure and response, but no secret from the URL.
func TestLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, "n1")
		var out strings.Builder
		s, err := New(Options{
			Hooks: []Hook{{Name: "fast", URL: "https://fast.example/in?token=hush", SecretFile: g.secret,
				Timeout: time.Second}},
			Ledger: g.ledgers["n1"], Transport: g.inbox,
			Log: slog.New(slog.NewTextHandler(&out, nil)),
		})
		if err != nil {
			t.Fatal(err)
		}
		m := newEventMessage(ledger.Event{Sequence: 1, Fact: pair.Fact{Kind: pair.FactArmed}})
		w := &worker{term: &term{Sender: s}, hook: s.hooks[0], log: s.log}
		for _, answer := range []func(int) (int, time.Duration, http.Header){
			respondWith(0, 0), respondWith(200, time.Minute), respondWith(404, 0),
		} {
			g.inbox.setResponder(fast, answer)
			f := s.postMessage(t.Context(), s.hooks[0], m)
			w.logFailure(t.Context(), m, f, 1, time.Second)
		}
		for _, want := range []string{"connection refused", "no response within 1s", "level=ERROR", "answered 404: xxx"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("the log does not contain %q:\n%s", want, out.String())
			}
		}
		if strings.Contains(out.String(), "hush") || out.Len() > 1500 {
			t.Errorf("the log reveals too much:\n%s", out.String())
		}
	})
}
