package pair_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// hookResults returns an agent's results for the hooks with these sequences.
func hookResults(sequences ...uint64) []pair.Hook {
	var all []pair.Hook
	for _, n := range sequences {
		all = append(all, pair.Hook{Sequence: n, Event: "primary", Epoch: 1, Command: "notify", OK: n%2 == 1,
			Detail: "exit status 0", Took: 120 * ms})
	}
	return all
}

func (l *leader) reportHooks(h pair.HostID, start string, sequences ...uint64) []pair.Action {
	l.t.Helper()
	return l.step(pair.HooksReported{Host: h, Start: start, Hooks: hookResults(sequences...)})
}

// recordedHooks counts the hooks in the history.
func (l *leader) recordedHooks() int {
	n := 0
	for _, f := range l.facts {
		if f.Kind == pair.FactHookDone || f.Kind == pair.FactHookFailed {
			n++
		}
	}
	return n
}

func TestHooksAreRecordedInOrder(t *testing.T) {
	l := armedLeader(t)
	l.facts = nil
	for range 4 { // each heartbeat reports all that is not confirmed
		l.after(time.Second)
		l.sendReports("a", "b")
		l.reportHooks("b", "1", 1, 2, 3)
	}
	want := []pair.Fact{
		{Kind: pair.FactHookDone, Host: "b", Cause: "hook notify on b for primary (epoch 1) done after 120ms: exit status 0"},
		{Kind: pair.FactHookFailed, Host: "b",
			Cause: "hook notify on b for primary (epoch 1) failed after 120ms: exit status 0"},
		{Kind: pair.FactHookDone, Host: "b", Cause: "hook notify on b for primary (epoch 1) done after 120ms: exit status 0"},
	}
	for i := range l.facts {
		f := l.facts[i]
		l.facts[i] = pair.Fact{Kind: f.Kind, Host: f.Host, Cause: f.Cause}
	}
	if !slices.Equal(l.facts, want) {
		t.Errorf("got %+v\nwant %+v", l.facts, want)
	}
	if got := l.w.HooksRecorded(l.r, "b", "1"); got != 3 {
		t.Errorf("recorded up to %d, want 3", got)
	}
	for host, start := range map[pair.HostID]string{"a": "1", "b": "2", "z": "1"} {
		if got := l.w.HooksRecorded(l.r, host, start); got != 0 {
			t.Errorf("%s, start %s: recorded up to %d, want 0", host, start, got)
		}
	}
}

func TestHooksThatAreNotRecorded(t *testing.T) {
	for _, tt := range []struct {
		name string
		tell func(l *leader)
		want int
	}{
		{"one that is recorded", func(l *leader) { l.reportHooks("b", "1", 1); l.reportHooks("b", "1", 1) }, 1},
		{"from an unknown host", func(l *leader) { l.reportHooks("z", "1", 1) }, 0},
		{"from a start that is not reporting", func(l *leader) { l.reportHooks("b", "0", 1) }, 0},
		{"even for a paused pair", func(l *leader) {
			l.mustSubmit(pair.CommandRequest{Body: pair.SetMode{Mode: pair.ModeManual}})
			l.reportHooks("b", "1", 1)
		}, 1},
		{"of a restored pair", func(l *leader) { l.applyCommand(pair.Restore{Generation: 1}); l.reportHooks("b", "1", 1) }, 0},
		{"while an agent is ahead", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Epoch++ })
			l.reportHooks("b", "1", 1)
		}, 0},
		{"while a change is undecided", func(l *leader) {
			l.wait = true
			l.mustSubmit(pair.SwitchoverRequest{By: "ann"})
			l.reportHooks("b", "1", 1)
			l.wait = false
			l.resolvePending()
		}, 0},
		{"sequence zero", func(l *leader) { l.reportHooks("b", "1", 0) }, 0},
		{"one that was dropped, until it is reported again", func(l *leader) {
			l.wait = true
			l.reportHooks("b", "1", 1)
			l.pending, l.wait = nil, false
			l.step(pair.Dropped{})
			if got := l.w.HooksRecorded(l.r, "b", "1"); got != 0 {
				l.t.Errorf("a dropped note counts: %d", got)
			}
			l.reportHooks("b", "1", 1)
		}, 1},
		{"by the next leader again, which cannot know", func(l *leader) {
			l.reportHooks("b", "1", 1)
			l.startTerm()
			l.sendReports("a", "b")
			l.reportHooks("b", "1", 1)
		}, 2},
		{"of a new start from its first", func(l *leader) {
			l.reportHooks("b", "1", 7)
			l.sendReport("b", func(r *pair.Report) { r.Start, r.Sequence = "2", 1 })
			l.reportHooks("b", "2", 1)
		}, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := armedLeader(t)
			tt.tell(l)
			if got := l.recordedHooks(); got != tt.want {
				t.Errorf("%d hooks are in the history, want %d", got, tt.want)
			}
		})
	}
}

// TestHooksAreRationed: an agent that constantly reports hooks adds one log entry a second.
func TestHooksAreRationed(t *testing.T) {
	l := armedLeader(t)
	next := uint64(0)
	const long = 100 * time.Second
	for range int(long / (20 * ms)) {
		l.after(20 * ms)
		l.sendReports("a", "b")
		next++
		l.reportHooks("a", "1", next)
		l.reportHooks("b", "1", next)
	}
	if got := l.recordedHooks(); got < 100 || got > 106 {
		t.Errorf("%d hooks in %v are in the history, want one a second and a few at first", got, long)
	}
}

// TestHooksDoNotKeepAPrimaryWaiting: the agent is nudged at once to resend a request that arrived while a hook
// was being recorded.
func TestHooksDoNotKeepAPrimaryWaiting(t *testing.T) {
	l := armedLeader(t)
	l.wait = true
	l.reportHooks("b", "1", 1)
	l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, l.r.Revision })
	if l.r.Right != pair.RightLeased {
		t.Fatal("exposed while a change was pending")
	}
	p := l.pending
	l.pending, l.wait = nil, false
	acts := l.step(pair.Applied{Before: l.r, Body: p.Command.Body})
	if !slices.Contains(acts, pair.Action(pair.Nudge{Host: "a"})) {
		t.Errorf("the primary was not nudged: %v", acts)
	}
	l.sendReport("a", func(r *pair.Report) { r.Request, r.RequestRevision = protocol.RequestExpose, l.r.Revision })
	if l.r.Right != pair.RightSole {
		t.Error("not exposed afterwards")
	}
	if acts := l.reportHooks("b", "1", 2); slices.Contains(acts, pair.Action(pair.Nudge{Host: "a"})) {
		t.Error("nudged needlessly")
	}
}

// TestHooksGiveWay: a failover that is due comes first.
func TestHooksGiveWay(t *testing.T) {
	l := armedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.Released, r.ReleasedEverything, r.AskLease, r.Serving = 1, true, false, false })
	l.wait = true
	l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
	l.reportHooks("b", "1", 1)
	if _, promote := l.pending.Command.Body.(pair.Promote); !promote {
		t.Errorf("%T was proposed", l.pending.Command.Body)
	}

	l = armedLeader(t) // the lease expires, and the next input is hook results
	l.confirmHeartbeat("a", l.now)
	l.after(2900 * ms)
	l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
	l.after(200 * ms)
	l.wait, l.proposed = true, nil
	l.reportHooks("b", "1", 1)
	if !proposedAny[pair.Promote](l) {
		t.Errorf("proposed %v", l.proposed)
	}
}

// TestReplacedHostsHooksAreForgotten: the replacement host has its own hook sequence.
func TestReplacedHostsHooksAreForgotten(t *testing.T) {
	l := formedLeader(t)
	l.reportHooks("b", "1", 9)
	l.applyCommand(pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}})
	if got := l.w.HooksRecorded(l.r, "c", "1"); got != 0 {
		t.Errorf("hooks of the host before count as recorded: %d", got)
	}
}

func TestFenceVerdict(t *testing.T) {
	for _, tt := range []struct {
		level    string
		watchdog bool
		note     string
		ok       bool
		want     string
	}{
		{"kernel", false, "", true, "a fences at level kernel"},
		{"gate", false, "no nf_tables here", true, "a fences at level gate; why not stronger: no nf_tables here"},
		{"watchdog", true, "", true, "a fences at level watchdog, with a watchdog"},
		{"engine", true, "", false, "a fences at level engine, with a watchdog: only its agent can stop writes there"},
		{"engine", false, "not root", false,
			"a fences at level engine: only its agent can stop writes there; why not stronger: not root"},
		{"", false, "", false, "a fences at level none: only its agent can stop writes there"},
	} {
		l := armedLeader(t)
		l.sendReport("a", func(r *pair.Report) { r.FenceLevel, r.Watchdog, r.FenceNote = tt.level, tt.watchdog, tt.note })
		v := pair.FenceVerdict(l.r, l.w, l.now)
		if v.OK() != tt.ok || v.Preconditions[0].Detail != tt.want {
			t.Errorf("%q, watchdog %v: got %+v, want %v, %s", tt.level, tt.watchdog, v, tt.ok, tt.want)
		}
		if !pair.FailoverVerdict(l.r, l.w, l.now).Ready() {
			t.Error("the fence level keeps the pair from failing over")
		}
	}
	l := armedLeader(t)
	l.sendReport("a", func(r *pair.Report) { r.FenceLevel = "kernel" })
	l.at(12 * time.Second)
	if v := pair.FenceVerdict(l.r, l.w, l.now); v.OK() || v.Preconditions[0].Reason != pair.ReasonPrimarySilent ||
		v.Preconditions[0].Detail != "a fences at level kernel; last reported 12s ago" {
		t.Errorf("silent: %+v", v)
	}
	l.startTerm()
	if v := pair.FenceVerdict(l.r, l.w, l.now); v.OK() || v.Preconditions[0].Detail != "a has not reported its fence level" {
		t.Errorf("never reported: %+v", v)
	}
}

func TestStepsOfAnEngineAreRecorded(t *testing.T) {
	for want, hook := range map[string]pair.Hook{
		"b: restart":                        {Event: "rescue", Command: "restart", OK: true},
		"b failed: restart: no such unit":   {Event: "rescue", Command: "restart", Detail: "no such unit"},
		"even if an earlier event reported": {Event: "diverged", Detail: "saved 1 commit"},
	} {
		l := armedLeader(t)
		l.r.Cost, hook.Sequence = &pair.Cost{To: "a", Served: true}, 1
		l.step(pair.HooksReported{Host: "b", Start: "1", Hooks: []pair.Hook{hook}})
		if last := l.facts[len(l.facts)-1]; !strings.Contains(last.Cause, want) || !slices.Contains(pair.FactKinds(), last.Kind) {
			t.Errorf("got %+v, want %q", last, want)
		}
	}
}

func TestAnotherNoteConfirmsNoHook(t *testing.T) {
	l := armedLeader(t)
	l.wait = true
	l.reportHooks("b", "1", 1)
	l.applyCommand(pair.Note{Kind: pair.FactWouldFailOver})
	if got := l.w.HooksRecorded(l.r, "b", "1"); got != 0 {
		t.Errorf("hook %d counts as recorded", got)
	}
}
