package pair_test

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestForming checks rule R16: a new pair begins when both agents know of it and all preconditions hold.
func TestForming(t *testing.T) {
	at := func(timeline, position uint64) func(*pair.Report) {
		return func(r *pair.Report) {
			r.Engine.Timeline, r.Engine.Position, r.Engine.Following = timeline, position, false
		}
	}
	for _, test := range []struct {
		name string
		a, b func(*pair.Report)
		want pair.Reason
	}{
		{"both are free", nil, nil, pair.ReasonNone},
		{"mirror is empty", nil, func(r *pair.Report) { r.Engine.SystemID, r.Member.SystemID = "", "" }, pair.ReasonNone},
		{"mirror holds another database", nil, func(r *pair.Report) { r.Engine.SystemID = "8" }, pair.ReasonForeignData},
		{"mirror has later data", at(2, 7), at(2, 8), pair.ReasonPrimaryData},
		{"mirror was promoted later", at(2, 7), at(3, 1), pair.ReasonPrimaryData},
		{"mirror has earlier data", at(3, 1), at(2, 8), pair.ReasonNone},
		{"primary is empty", func(r *pair.Report) { r.Engine.SystemID = "" }, nil, pair.ReasonPrimaryData},
		{"primary has a right under another id", func(r *pair.Report) { r.OtherRight = true }, nil, pair.ReasonHostBusy},
		{"mirror has a promise under another id", nil, func(r *pair.Report) { r.OtherRight = true }, pair.ReasonHostBusy},
		{"agent reports an error", nil, func(r *pair.Report) { r.Complaint = "no such instance" }, pair.ReasonHostConflict},
		{"agent has not learned of the pair", nil, func(r *pair.Report) { r.FileKnown = false }, pair.ReasonHostSilent},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := newLeader(t)
			for h, change := range map[pair.HostID]func(*pair.Report){"a": test.a, "b": test.b} {
				if change == nil {
					change = func(*pair.Report) {}
				}
				l.sendReport(h, change)
				l.sendReport(h, change) // the first was an announcement
			}
			l.tick()
			if (l.r.Stage == pair.StageReady) != (test.want == pair.ReasonNone) {
				t.Errorf("pair is %v", l.r.Stage)
			}
			if l.r.Stage == pair.StageForming {
				wantRefusal(t, pair.FormVerdict(l.r, l.w, l.now).Refusal(), test.want)
			}
		})
	}
	t.Run("one is silent", func(t *testing.T) {
		l := newLeader(t)
		l.sendReports("a", "a")
		l.at(3*time.Second + ms)
		l.sendReports("b", "b")
		if l.r.Stage != pair.StageForming {
			t.Errorf("pair is %v", l.r.Stage)
		}
		l.sendReports("a")
		if l.r.Stage != pair.StageReady || l.r.Epoch != 1 || l.r.Right != pair.RightSole {
			t.Errorf("pair is %v, epoch %d, right %v", l.r.Stage, l.r.Epoch, l.r.Right)
		}
	})
	t.Run("no host has reported", func(t *testing.T) { // no other precondition is listed for them
		l := newLeader(t)
		for _, p := range pair.FormVerdict(l.r, l.w, l.now).Preconditions {
			if p.Reason != pair.ReasonHostSilent {
				t.Errorf("got %+v", p)
			}
		}
	})
	t.Run("removed before it began", func(t *testing.T) {
		l := newLeader(t)
		l.mustSubmit(pair.RemoveRequest{By: "op"})
		if l.r.Stage != pair.StageRemoved {
			t.Errorf("pair is %v", l.r.Stage)
		}
	})
}

// TestAnnounce checks that an agent's details are recorded only when they change.
func TestAnnounce(t *testing.T) {
	l := armedLeader(t)
	before := l.r.Revision
	l.sendReports("a", "b")
	if l.r.Revision != before {
		t.Errorf("announced again: %v", l.proposed)
	}
	l.sendReport("b", func(r *pair.Report) { r.Member.ServiceAddress = "b:9" })
	if m, _ := l.r.Member("b"); m.ServiceAddress != "b:9" {
		t.Errorf("member %+v", m)
	}
	l.sendReport("b", func(r *pair.Report) { r.Member.SystemID, r.Member.ServiceAddress = "", "b:9" })
	if m, _ := l.r.Member("b"); m.SystemID != "7" {
		t.Errorf("the identity was forgotten: %+v", m)
	}
	l.sendReport("b", func(r *pair.Report) { r.Member.Instance = "other" })
	if l.r.Revision != before+1 {
		t.Errorf("another instance was announced: %v", l.proposed)
	}
	t.Run("primary that has not learned of its new mirror", func(t *testing.T) {
		l := formedLeader(t)
		l.applyCommand(pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}})
		l.sendReport("a", func(r *pair.Report) { r.Epoch-- })
		if m, _ := l.r.Member("a"); m.LinkAddress != "" {
			t.Errorf("announced by an agent of an older epoch: %+v", m)
		}
		l.sendReports("a")
		if m, _ := l.r.Member("a"); m.LinkAddress == "" {
			t.Error("not announced")
		}
	})
}

// TestReplacedMirrorsReportIsIgnored checks that the old mirror's report does not count for the new mirror.
func TestReplacedMirrorsReportIsIgnored(t *testing.T) {
	l := formedLeader(t)
	l.reportNoPromise("b")
	l.applyCommand(pair.ReplaceMirror{Member: pair.Member{Host: "c", Instance: "db"}})
	if _, _, hasReport := l.w.SeenOf(l.r, "c", l.now); hasReport {
		t.Error("c has reported")
	}
	l.reportNoPromise("b")
	if v := pair.FailoverVerdict(l.r, l.w, l.now); v.Ready() {
		t.Error(v)
	}
}
