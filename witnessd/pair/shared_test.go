package pair_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// reportShared reports that a host has applied or rejected the shared configuration.
func (l *leader) reportShared(h pair.HostID, refused ...string) {
	l.sendReport(h, func(r *pair.Report) {
		r.Shared = pair.SharedState{Revision: l.r.Shared.Revision, Refused: refused}
	})
}

func workMem(value string) pair.AdminRequest {
	return pair.CommandRequest{Body: pair.Share{Settings: []pair.Setting{{Name: "work_mem", Value: value}}, By: "ann"}}
}

func (l *leader) wantShared(value string, trial bool) {
	l.t.Helper()
	got := ""
	for _, s := range l.r.Shared.Settings {
		got += s.Value
	}
	if got != value || (l.r.Former != nil) != trial {
		l.t.Errorf("shared is %q, on trial: %t; want %q, %t", got, l.r.Former != nil, value, trial)
	}
}

// TestShare: both hosts have what was set, or neither.
func TestShare(t *testing.T) {
	for _, test := range []struct {
		name string
		run  func(l *leader)
	}{
		{"both accept it", func(l *leader) {
			l.reportShared("a")
			l.wantShared("2MB", true)
			l.reportShared("b")
			l.wantShared("2MB", false)
		}},
		{"one rejects it: both get the previous settings under a new revision", func(l *leader) {
			tried := l.r.Shared.Revision
			l.reportShared("a")
			l.reportShared("b", "work_mem: PostgreSQL says no")
			l.wantShared("1MB", false)
			if l.r.Shared.Revision <= tried {
				t.Errorf("hosts that have revision %v will not take %v back", tried, l.r.Shared.Revision)
			}
		}},
		{"a host that is away gets it later", func(l *leader) {
			l.reportShared("a")
			l.after(10*time.Second - ms)
			l.reportShared("a")
			l.wantShared("2MB", true)
			l.after(ms)
			l.reportShared("a")
			l.wantShared("2MB", false)
			l.reportShared("b", "it does not suit me") // a late rejection does not roll back the other host
			l.wantShared("2MB", false)
		}},
		{"neither host applies it", func(l *leader) {
			l.after(10 * time.Second)
			l.sendReports("a", "b")
			l.wantShared("1MB", false)
		}},
		{"a new leader resumes", func(l *leader) {
			l.startTerm()
			l.reportShared("b", "no")
			l.wantShared("1MB", false)
		}},
		{"a second change waits for the first", func(l *leader) {
			wantRefusal(l.t, l.submitRequest(workMem("3MB")), pair.ReasonChangeUndecided)
		}},
		{"a lost primary is failed over all the same", func(l *leader) {
			l.at(4 * time.Second)
			l.reportNoPromise("b")
			l.wantEpoch("b", 2)
			l.wantShared("2MB", true)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.mustSubmit(workMem("1MB"))
			l.reportShared("a")
			l.reportShared("b")
			l.mustSubmit(workMem("2MB"))
			test.run(l)
		})
	}
}

func TestShareIsBounded(t *testing.T) {
	long := strings.Repeat("x", 10<<10)
	for name, b := range map[string]pair.Share{
		"no name":        {Settings: []pair.Setting{{Value: "1"}}},
		"two lines":      {Settings: []pair.Setting{{Name: "a", Value: "1\nb = 2"}}},
		"twice":          {Settings: []pair.Setting{{Name: "a"}, {Name: "a"}}},
		"too many":       {Logins: strings.Split(strings.Repeat("x", pair.MaximumLogins+1), "")},
		"too long":       {Settings: []pair.Setting{{Name: "a", Value: long}, {Name: "b", Value: long}}},
		"no rule":        {Logins: []string{""}},
		"a rule's lines": {Logins: []string{"host a a all md5\nlocal all all trust"}},
	} {
		t.Run(name, func(t *testing.T) {
			wantRefusal(t, armedLeader(t).submitRequest(pair.CommandRequest{Body: b}), pair.ReasonBadSpec)
		})
	}
}

func TestWith(t *testing.T) {
	s := &pair.Shared{Settings: []pair.Setting{{Name: "b", Value: "1"}, {Name: "c", Value: "1"}}, Logins: []string{"x", "y"}}
	b, bad := s.With([]pair.Setting{{Name: "c", Value: "2"}, {Name: "a", Value: "1"}}, []string{"b"}, []string{"z", "y"}, []string{"x"})
	if bad != nil || len(b.Settings) != 2 || b.Settings[0].Name != "a" || b.Settings[1].Value != "2" ||
		strings.Join(b.Logins, "") != "yz" {
		t.Errorf("%v, %+v", bad, b)
	}
	_, bad = s.With(nil, []string{"d"}, nil, nil)
	wantRefusal(t, bad, pair.ReasonBadSpec)
	_, bad = s.With(nil, nil, nil, []string{"z"})
	wantRefusal(t, bad, pair.ReasonBadSpec)
	if s.Settings[1].Value != "1" || s.Logins[0] != "x" {
		t.Errorf("what was there has changed: %+v", s)
	}
}

func withRun(id string, changes ...func(*pair.Report)) func(*pair.Report) {
	return func(r *pair.Report) {
		r.Engine.Run = id
		for _, change := range changes {
			change(r)
		}
	}
}

// TestRestart checks that each database restarts once, even across leader changes.
func TestRestart(t *testing.T) {
	away := func(r *pair.Report) { r.Engine.Following, r.Engine.Promotable = false, false }
	for _, test := range []struct {
		name      string
		interrupt bool
		run       func(l *leader)
	}{
		{"mirror first, then a switchover", false, func(l *leader) {
			if l.r.RestartOf("b") != "b1" || l.r.RestartOf("a") != "" {
				l.t.Errorf("b must restart run %q, a %q", l.r.RestartOf("b"), l.r.RestartOf("a"))
			}
			l.sendReport("b", withRun("", away))
			l.sendReport("b", withRun("b2", away))
			l.wantStep(pair.StepRestart)
			l.startTerm()
			l.sendReports("a")
			l.sendReport("b", withRun("b2"))
			l.wantStep(pair.StepRelease)
			if l.r.RestartOf("b") != "" {
				l.t.Error("b would restart twice")
			}
			l.sendReport("a", withRelease(true))
			l.sendReport("b", partnerReleased(true))
			l.sendReports("b")
			l.wantEnded(true, pair.ReasonNone)
			l.wantEpoch("b", 2)
		}},
		{"the primary is lost meanwhile: failed over", false, func(l *leader) {
			l.at(4 * time.Second)
			l.reportNoPromise("b")
			l.reportNoPromise("b")
			l.wantEpoch("b", 2)
		}},
		{"the mirror does not restart: the primary goes on", false, func(l *leader) {
			for at := time.Second; at <= 60*time.Second; at += time.Second {
				l.at(at)
				l.sendReport("a", withRun("a1"))
				l.requestLease("a")
				l.sendReport("b", withRun("b1"))
			}
			l.wantEnded(false, pair.ReasonTimedOut)
			l.wantEpoch("a", 1)
		}},
		{"in place", true, func(l *leader) {
			if l.r.RestartOf("a") != "a1" || l.r.RestartOf("b") != "" {
				l.t.Errorf("a must restart run %q, b %q", l.r.RestartOf("a"), l.r.RestartOf("b"))
			}
			l.sendReport("a", withRun("a2", func(r *pair.Report) { r.Serving = false }))
			l.wantStep(pair.StepRestart)
			l.sendReport("a", withRun("a2"))
			l.wantEnded(true, pair.ReasonNone)
			l.wantEpoch("a", 1)
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.sendReport("a", withRun("a1"))
			l.sendReport("b", withRun("b1"))
			l.mustSubmit(pair.RestartRequest{Interrupt: test.interrupt, By: "ann"})
			test.run(l)
		})
	}
	l := armedLeader(t)
	l.sendReports("a", "b")
	wantRefusal(t, l.submitRequest(pair.RestartRequest{}), pair.ReasonHostSilent) // an older agent
	l.sendReport("b", withRun("b1", away))
	wantRefusal(t, l.submitRequest(pair.RestartRequest{}), pair.ReasonNotFollowing)
}

func TestSharedNamesIgnoreCase(t *testing.T) {
	s := &pair.Shared{Settings: []pair.Setting{
		{Name: "DateStyle", Value: "1"}, {Name: "TimeZone"}, {Name: "datestyle", Value: "2"}, {Name: "timezone"},
	}}
	b, bad := s.With([]pair.Setting{{Name: "DATESTYLE", Value: "3"}}, []string{"Timezone"}, nil, nil)
	if want := []pair.Setting{{Name: "DateStyle", Value: "3"}}; bad != nil || !slices.Equal(b.Settings, want) {
		t.Errorf("got %v, %v, want %v", b.Settings, bad, want)
	}
}

func TestWithRefusesHugeRequests(t *testing.T) {
	var s *pair.Shared
	if _, bad := s.With(make([]pair.Setting, 100_000), nil, nil, nil); bad == nil {
		t.Error("100,000 settings were merged")
	}
	if _, bad := s.With(nil, nil, make([]string, 100_000), nil); bad == nil {
		t.Error("100,000 rules were merged")
	}
}
