package pair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func withRelease(everything bool) func(*pair.Report) {
	return func(r *pair.Report) {
		r.Released, r.ReleasedEverything = r.Epoch, everything
		r.Serving, r.AskLease = false, false
	}
}

func partnerReleased(everything bool) func(*pair.Report) {
	return func(r *pair.Report) {
		r.PartnerReleased, r.PartnerReleasedEverything, r.Promise = r.Epoch, everything, 0
	}
}

// TestRelease checks the witness's half of rule R9: leases are not waited for once the primary reports its release.
func TestRelease(t *testing.T) {
	for _, test := range []struct {
		name  string
		story func(l *leader)
		// The epoch afterwards, and whose it is.
		epoch   protocol.Epoch
		primary pair.HostID
	}{
		{"reported by the primary: promoted at once", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
		}, 2, "b"},
		{"reported by the mirror: the lease is waited for", func(l *leader) {
			l.sendReport("b", partnerReleased(false))
		}, 1, "a"},
		{"reported by the mirror: promoted when the lease has expired", func(l *leader) {
			l.at(3 * time.Second)
			l.sendReport("b", partnerReleased(false))
		}, 2, "b"},
		{"sole, and reported by the mirror: not promoted", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.at(4 * time.Second)
			l.sendReport("b", partnerReleased(true))
		}, 1, "a"},
		{"sole, and reported by the mirror first: the primary's report decides", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReport("b", partnerReleased(true))
			l.sendReport("a", withRelease(true))
		}, 2, "b"},
		{"sole, reported by the mirror, and forgotten by the primary: reinstated", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReport("b", partnerReleased(true))
			l.at(3 * time.Second)
			l.sendReports("a")
		}, 2, "a"},
		{"reported, but the mirror has not been notified: its promise is waited for", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.sendReports("b")
		}, 1, "a"},
		{"of an older epoch: nothing", func(l *leader) {
			l.applyCommand(pair.Reinstate{})
			l.sendReport("a", func(r *pair.Report) { r.Released = 1 })
			l.reportNoPromise("b")
		}, 2, "a"},
		{"claimed by the mirror of itself: nothing", func(l *leader) {
			l.sendReport("b", func(r *pair.Report) { r.Released, r.Promise = 1, 0 })
		}, 1, "a"},
		{"claimed by the primary of its partner: nothing", func(l *leader) {
			l.sendReport("a", partnerReleased(true))
			l.reportNoPromise("b")
		}, 1, "a"},
		{"sole and without everything: reinstated at once", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReport("a", withRelease(false))
		}, 2, "a"},
		{"sole and with everything: promoted", func(l *leader) {
			l.applyCommand(pair.Expose{Host: "a"})
			l.sendReport("a", withRelease(true))
			l.sendReport("b", func(r *pair.Report) { r.Promise = 0 })
		}, 2, "b"},
		{"paused: reinstated at once", func(l *leader) {
			l.applyCommand(pair.SetMode{Mode: pair.ModeManual})
			l.sendReport("a", withRelease(true))
		}, 2, "a"},
		{"mirror cannot be promoted: not reinstated before one longest lease", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.at(3*time.Second - ms)
			l.sendReport("a", withRelease(false))
		}, 1, "a"},
		{"mirror cannot be promoted: reinstated after one longest lease", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.at(3 * time.Second)
			l.sendReport("a", withRelease(false))
		}, 2, "a"},
		{"nor can the primary: no new epoch", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.at(3 * time.Second)
			l.sendReport("a", withRelease(false), func(r *pair.Report) { r.Engine.Promotable = false })
		}, 1, "a"},
		{"and the primary is silent: no new epoch", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.at(3*time.Second + ms)
			l.tick()
		}, 1, "a"},
		{"a new leader learns of it from the primary", func(l *leader) {
			l.sendReport("a", withRelease(false))
			l.startTerm()
			l.sendReport("a", withRelease(false))
			l.sendReport("b", partnerReleased(false))
		}, 2, "b"},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := armedLeader(t)
			l.requestLease("a")
			test.story(l)
			l.wantEpoch(test.primary, test.epoch)
		})
	}
	t.Run("a forced failover names the way out if only the mirror reports the release", func(t *testing.T) {
		l := armedLeader(t)
		l.applyCommand(pair.Expose{Host: "a"})
		l.sendReports("a")
		l.after(4 * time.Second)
		l.sendReport("b", partnerReleased(true), func(r *pair.Report) { r.HearsPartner = true })
		bad := l.submitRequest(pair.ForcedFailoverRequest{AcceptLoss: true, HostOff: "a"})
		wantRefusal(t, bad, pair.ReasonPrimaryHeard)
		if !strings.Contains(bad.Do, "power it off") {
			t.Errorf("remedy: %s", bad.Do)
		}
	})
	t.Run("the mirror is nudged to report that its promise has expired", func(t *testing.T) {
		l := armedLeader(t)
		for _, act := range l.step(&pair.ReportReceived{Report: func() pair.Report {
			r := l.buildReport("a")
			withRelease(true)(&r)
			return r
		}(), Receipt: l.now}) {
			if n, ok := act.(pair.Nudge); ok && n.Host == "b" {
				return
			}
		}
		t.Error("no nudge")
	})
}
