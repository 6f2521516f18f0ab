package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFailedCheck: a failed check on either host makes the pair not ready and is named, and the failover happens
// anyway.
func TestFailedCheck(t *testing.T) {
	failing := func(r *pair.Report) { r.Engine.NotReady = "no space left" }
	for host, lost := range map[pair.HostID]pair.HostID{"a": "b", "b": "a"} {
		l := armedLeader(t)
		l.sendReports("a", "b")
		l.requestLease("a")
		if blocked := pair.FailoverBlocker(l.r, l.w, l.now); blocked != nil {
			t.Fatalf("a healthy pair is not ready: %+v", blocked)
		}
		l.sendReport(host, failing)
		blocked := pair.FailoverBlocker(l.r, l.w, l.now)
		if blocked == nil || blocked.Reason != pair.ReasonCheckFailed || blocked.Detail != string(host)+": no space left" {
			t.Errorf("a check fails on %s: obstacle %+v", host, blocked)
		}
		if pair.Explain(l.r, l.w, l.now)[0].Ready() {
			t.Errorf("a check fails on %s, and explain reports ready", host)
		}
		if p := pair.Predict(l.r, l.w, l.now, pair.Lost{Hosts: map[pair.HostID]bool{lost: true}}); p.Fate != pair.FateUnknown {
			t.Errorf("a check fails on %s, and the loss of %s is predicted as %+v", host, lost, p)
		}
		l.after(4 * time.Second)
		l.sendReport("b", failing, func(r *pair.Report) { r.Promise, r.Engine.Critical = 0, "clients are locked out" })
		if l.r.Primary != "b" {
			t.Errorf("a failed check on %s has prevented the failover", host)
		}
	}
}

func TestSwitchoverAndWarnings(t *testing.T) {
	blocks := func(r *pair.Report) { r.Engine.SwitchoverBlocked = "the cause" }
	critical := func(r *pair.Report) { r.Engine.Critical = "the cause" }
	for _, test := range []struct {
		name   string
		host   pair.HostID
		change func(*pair.Report)
		accept bool
		want   pair.Reason
	}{
		{"mirror's check fails", "b", blocks, true, pair.ReasonCheckFailed},
		{"primary's check fails", "a", blocks, true, pair.ReasonCheckFailed},
		{"critical warning", "b", critical, false, pair.ReasonCriticalWarning},
		{"critical warning, accepted", "b", critical, true, pair.ReasonNone},
		{"away from a primary with a critical warning", "a", critical, false, pair.ReasonNone},
	} {
		for kind, req := range map[string]pair.AdminRequest{
			"switchover": pair.SwitchoverRequest{AcceptWarnings: test.accept},
			"restart":    pair.RestartRequest{AcceptWarnings: test.accept},
		} {
			t.Run(test.name+"/"+kind, func(t *testing.T) {
				running := func(r *pair.Report) { r.Engine.Run = "1" }
				l := armedLeader(t)
				l.sendReport("a", running)
				l.sendReport("b", running)
				l.sendReport(test.host, running, test.change)
				bad := l.submitRequest(req)
				if (bad == nil) != (test.want == pair.ReasonNone) ||
					bad != nil && (bad.Reason != test.want || !strings.Contains(bad.Detail, "the cause")) {
					t.Errorf("refusal %+v, want reason %q", bad, test.want)
				}
				if test.name == "mirror's check fails" && bad != nil && strings.Contains(bad.Do, "--interrupt") {
					t.Errorf("the remedy restarts the primary: %s", bad.Do)
				}
			})
		}
	}
}

// TestRestartThatStrandsTheMirror is refused, unless the operator accepts that.
func TestRestartThatStrandsTheMirror(t *testing.T) {
	l := armedLeader(t)
	l.sendReports("a", "b")
	l.sendReport("a", func(r *pair.Report) { r.Engine.Run = "1" })
	l.sendReport("b", func(r *pair.Report) { r.Engine.Following, r.Engine.ReconnectBlocked = true, "no rule" })
	if bad := l.submitRequest(pair.RestartRequest{Interrupt: true}); bad == nil || bad.Reason != pair.ReasonCheckFailed {
		t.Errorf("refusal %+v", bad)
	}
	if bad := l.submitRequest(pair.RestartRequest{Interrupt: true, AcceptWarnings: true}); bad != nil {
		t.Errorf("with accepted warnings: refusal %+v", bad)
	}
}

// TestRestartOfServerThatWouldNotStart is refused, even with a request to interrupt service.
func TestRestartOfServerThatWouldNotStart(t *testing.T) {
	for host, req := range map[pair.HostID]pair.RestartRequest{"a": {Interrupt: true}, "b": {AcceptWarnings: true}} {
		l := armedLeader(t)
		l.sendReports("a", "b")
		l.sendReport(host, func(r *pair.Report) { r.Engine.Run, r.Engine.RestartBlocked = "1", "a typo" })
		if bad := l.submitRequest(req); bad == nil || bad.Reason != pair.ReasonCheckFailed || bad.Detail != string(host)+": a typo" {
			t.Errorf("restart of %s: refusal %+v", host, bad)
		}
	}
}
