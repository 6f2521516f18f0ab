package agent

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/agentfile"
)

func TestHostStatus(t *testing.T) {
	t.Parallel()
	status := func(h copyHost) agentfile.StatusInstance {
		reply := make(chan agentfile.StatusReport, 1)
		h.agent.post(statusEvent{reply})
		return (<-reply).Instances[0]
	}
	withReplica(t, func(t *testing.T, w *world, a, b, c copyHost) {
		for role, h := range map[agentfile.StatusRole]copyHost{"primary": a, "mirror": b, "replica": c} {
			if s := status(h); s.Role != role || !s.WitnessReachable || !s.PartnerReachable || !s.Responsive ||
				s.Writable != (role == agentfile.StatusPrimary) || s.BreakGlassAllowed || s.Blocker != "" {
				t.Errorf("a healthy %s: %+v", role, s)
			}
		}
		w.set(func() { w.pairs = nil })
		time.Sleep(10 * time.Second)
		if s := status(a); !s.WitnessReachable || s.Blocker == "" {
			t.Errorf("with a witness that has lost the pair: %+v", s)
		}
		w.setSilent(true)
		time.Sleep(10 * time.Second)
		if s := status(a); s.WitnessReachable || !s.Writable || s.BreakGlassAllowed {
			t.Errorf("without the witness: %+v", s)
		}
		b.stop()
		c.stop()
		defer b.start()
		defer c.start()
		time.Sleep(10 * time.Second)
		if s := status(a); s.Writable || s.MayWrite || s.PartnerReachable || !s.BreakGlassAllowed ||
			!slices.Contains(s.HostsOff, "db2") {
			t.Errorf("without the witness and the mirror: %+v", s)
		}
	})
}
