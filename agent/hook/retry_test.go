package hook

import (
	"strings"
	"testing"
	"time"
)

// retryUntilDone calls Retry as the agent's loop does, but skips the backoff.
func (b *fixture) retryUntilDone(e Event) {
	b.t.Helper()
	eventually(b.t, "all primary hooks have succeeded", func() bool {
		b.skipBackoff(e.Instance)
		_, done := b.Retry(e)
		return done
	})
}

func (b *fixture) skipBackoff(instance string) {
	b.Runner.mu.Lock()
	defer b.Runner.mu.Unlock()
	if q := b.instances[instance]; q != nil && q.progress != nil {
		q.progress.retryAt = time.Time{}
	}
}

func TestOnlyFailedCommandsAreRetried(t *testing.T) {
	b := newFixture(t, `echo flaky >>$0/calls; test $(grep -c flaky $0/calls) -ge 4`, `echo sound >>$0/calls`)
	e := newEvent("main", Primary, 7)
	b.Run(e)
	b.retryUntilDone(e)
	if got, want := strings.Join(strings.Fields(b.file("calls")), " "), "flaky sound flaky flaky flaky"; got != want {
		t.Errorf("ran %q, want %q", got, want)
	}
	b.awaitResults(5)
	if kept := b.Unconfirmed("main", 10); len(kept) != 3 || kept[0].OK || !kept[1].OK || !kept[2].OK {
		t.Errorf("kept %+v, want the first failure and both successes", kept)
	}
}

func TestRetryBacksOff(t *testing.T) {
	p := newProgress([]Hook{{}})
	for _, seconds := range []int{1, 2, 4, 8, 10, 10} {
		want := time.Duration(seconds) * time.Second
		if p.recordResult(Result{Detail: "exit status 1"}, false); p.delay != want {
			t.Errorf("delay %v, want %v", p.delay, want)
		}
	}
}

func TestRunningRetryGivesWay(t *testing.T) {
	for name, interrupt := range map[string]func(*fixture){
		"to a demotion":     func(b *fixture) { b.Run(newEvent("main", Fenced, 7)) },
		"to a switchover":   func(b *fixture) { b.Run(newEvent("main", Releasing, 7)) },
		"to a later epoch":  func(b *fixture) { b.Retry(newEvent("main", Primary, 8)) },
		"when it is halted": func(b *fixture) { b.StopRetry("main") },
	} {
		t.Run(name, func(t *testing.T) {
			b := newFixtureWithHooks(t, Hook{On: []Name{Primary}, Timeout: time.Hour,
				Command: []string{"/bin/sh", "-c", `trap "" TERM; touch $0/started; ` + waitScript("never"), "DIR"}})
			b.Retry(newEvent("main", Primary, 7))
			b.awaitFile("started")
			interrupt(b)
			if got := b.awaitResults(1)[0]; got.OK || !strings.Contains(got.Detail, errSuperseded.Error()) {
				t.Errorf("got %+v, want a superseded retry", got)
			}
		})
	}
}
