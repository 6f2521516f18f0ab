package agent

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestReplicaFollowsAndReportsItsLag(t *testing.T) {
	t.Parallel()
	withReplica(t, func(t *testing.T, w *world, a, b, c copyHost) {
		got := c.engine.copyCalls()
		if p := got.peer; p.Host != "db1" || !p.Async || !p.Verify || got.password != "for db3:5432" {
			t.Errorf("the replica follows with %+v", got)
		}
		if seen := a.engine.copyCalls().topology.Hosts[2].Reported; seen == nil || !seen.Following {
			t.Errorf("the primary's engine sees the replica as %+v", seen)
		}
		if !b.answersOK("/replica?lag=2s") || !c.answersOK("/replica?lag=2s") || c.answersOK("/mirror") {
			t.Error("wrong role endpoints under an idle primary")
		}
		c.kernel.wantAdmitted(t, "replica", "readers")

		a.engine.set(func() { a.db.st.Position.Offset++ })
		time.Sleep(10 * time.Second)
		lag := c.lastReport().GetLag()
		atMost, atLeast := lag.GetReplayed().AsDuration().Seconds(), lag.GetMissing().AsDuration().Seconds()
		if atMost < 9.5 || atMost > 12 || atLeast < 8 || atLeast > 10 || lag.GetContact() == nil {
			t.Errorf("10 s after a commit that it lacks: %v", lag)
		}
		if c.answersOK("/replica?lag=9s") || !c.answersOK("/replica?lag=16MB") {
			t.Error("wrong role endpoints when one byte and 10 s behind")
		}

		w.set(func() {
			r := proto.CloneOf(w.pairs[0])
			r.Hosts[0].Delay, w.pairs[0] = durationpb.New(time.Hour), r
		})
		time.Sleep(time.Second)
		if delay := c.engine.copyCalls().peer.Delay; delay != time.Hour || c.answersOK("/replica") {
			t.Errorf("delayed by %v; in the pool: %t", delay, c.answersOK("/replica"))
		}
	})
}

func TestReplicaFollowsANewPrimaryWithoutTheWitness(t *testing.T) {
	t.Parallel()
	withReplica(t, func(t *testing.T, w *world, _, b, c copyHost) {
		w.set(func() { w.unanswered = map[string]bool{"db3": true} })
		w.recordEpoch("db2", "db1", "db3")
		b.agent.post(nudge{})
		time.Sleep(20 * time.Millisecond)
		if epoch := c.engine.copyCalls().topology.Epoch; epoch != 2 {
			t.Errorf("the replica is in epoch %d: the new primary's link waits for a heartbeat", epoch)
		}
		time.Sleep(3200 * time.Millisecond) // the mirror's promise and the promotion
		got := c.engine.copyCalls()
		if got.peer.Host != "db2" || !got.peer.Verify || got.atOperation.Primary != "db2" {
			t.Fatalf("the replica follows with %+v", got)
		}

		got.peer.OnDiverged(engine.Divergence{Commits: 3, Bytes: 512, Span: 1500 * time.Millisecond, SavedIn: "/kept"})
		time.Sleep(time.Second)
		if hooks := c.lastReport().GetHooks(); len(hooks) != 1 || hooks[0].GetEvent() != "diverged" ||
			hooks[0].GetDetail() != "saved 3 commits that the primary lacks (512 bytes over 1.5 s) in /kept" {
			t.Errorf("reported %v", hooks)
		}
	})
}

func TestPrimaryServesThroughAChangeOfMirror(t *testing.T) {
	for name, replicas := range map[string][]string{"exchange": {"db3", "db2"}, "replacement": nil} {
		t.Run(name, func(t *testing.T) {
			inSafeBubble(t, 1, func(t *testing.T, w *world) {
				w.recordEpoch("db1", "db2", slices.Clone(replicas[:len(replicas)/2])...)
				a := w.startCopy("db1")
				time.Sleep(7 * time.Second)
				w.recordEpoch("db1", "db3", replicas[len(replicas)/2:]...)
				for range 200 {
					if time.Sleep(10 * time.Millisecond); !a.answersOK("/primary") {
						t.Fatal("/primary returns 503")
					}
				}
				if p := a.engine.copyCalls().peer; p.Host != "db3" || !p.KeepReleased || a.kernel.copyState().shuts > 0 {
					t.Errorf("prepared with %+v; the port was closed %d times", p, a.kernel.copyState().shuts)
				}
			})
		})
	}
}

// Rule R22.
func TestMirrorOpensThePrimaryOnlyInTheSameBoot(t *testing.T) {
	t.Parallel()
	withReplica(t, func(t *testing.T, w *world, a, _, _ copyHost) {
		w.setSilent(true)
		a.stop()
		a.start()
		if time.Sleep(10 * time.Second); !a.answersOK("/primary") {
			t.Error("closed after an agent restart")
		}
		a.stop()
		if err := os.RemoveAll(a.run); err != nil {
			t.Fatal(err)
		}
		a.start()
		if time.Sleep(10 * time.Second); a.answersOK("/primary") {
			t.Error("open after a reboot, without the witness")
		}
	})
}

func TestSiteArmWaitsForTheKernel(t *testing.T) {
	t.Parallel()
	withReplica(t, func(t *testing.T, w *world, a, _, _ copyHost) {
		w.recordEpoch("db1", "db2", "db3")
		time.Sleep(time.Second)
		a.kernel.set(func() { a.kernel.stuck = true })
		w.set(func() {
			w.policy = testPolicy()
			w.policy.SiteFailover, w.pairs[0].SiteStandby = durationpb.New(30*time.Second), "db3"
		})
		time.Sleep(3 * time.Second)
		if r := a.lastReport(); r.GetSiteStandby() != "db3" || r.GetSiteRequest() == witnessv1.SiteRequest_SITE_REQUEST_ARM {
			t.Errorf("while the port has no expiry: %v", r)
		}
		a.kernel.set(func() { a.kernel.stuck = false })
		time.Sleep(2 * time.Second)
		if r := a.lastReport(); r.GetSiteRequest() != witnessv1.SiteRequest_SITE_REQUEST_ARM {
			t.Errorf("once it has one: %v", r)
		}
	})
}

func TestCapabilitiesAreReported(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := w.newFencedHost("db1")
		h.customize = func(_ *config.Config, o *Options) { o.StartGuard = nil }
		h.start()
		defer h.stop()
		time.Sleep(2 * time.Second)
		r := h.lastReport()
		if !r.GetKnowsReplicas() || !strings.Contains(r.GetEngine().GetReplicaLimit(), "engine fake supports only") {
			t.Errorf("an engine without replicas reports %v", r)
		}
		if r.GetStopsIfFrozen() {
			t.Error("the kernel fence counts as a watchdog")
		}
	})
}

func TestBreakGlassNeedsEverySpareOff(t *testing.T) {
	t.Parallel()
	inSafeBubble(t, 1, func(t *testing.T, w *world) {
		w.recordEpoch("db1", "db2", "db3")
		a := w.startCopy("db1")
		time.Sleep(5 * time.Second)
		w.setSilent(true)
		time.Sleep(10 * time.Second)
		for _, typed := range []string{"db2", "db2,db2", "db2,db3,db4", "db3, db2"} {
			reply := make(chan BreakGlassStatus, 1)
			a.agent.post(breakGlassEvent{BreakGlassRequest{PartnerOff: typed}, reply})
			if got := <-reply; got.Broken != (typed == "db3, db2") || got.Broken != (got.Refusal == "") || got.Spares != "db3" {
				t.Errorf("%q: %+v", typed, got)
			}
		}
	})
}
