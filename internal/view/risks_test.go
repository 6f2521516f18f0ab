package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// withFenceFallback is the report of an agent of release 0.5.0 that has no fence.
func withFenceFallback(p *witnessv1.Pair) {
	h := p.GetHosts()[1]
	h.Report.FenceLevel = "engine"
	h.Report.Engine.Warnings = []*witnessv1.Warning{{
		Code: "fence_fallback", Severity: witnessv1.Severity_SEVERITY_CRITICAL, Host: h.GetHost(),
		Text:   "the fence fell back to level engine, so split brain is possible if the agent is killed or frozen",
		Remedy: "enable the kernel fence",
	}}
}

func TestOlderAgentWithoutFenceIsNamedButEndsAWait(t *testing.T) {
	p := nodetest.ServedPair("sales", withFenceFallback)
	if s := view.StateOf(p); s.Word != "at risk" || !strings.Contains(s.Note, "fence") || !view.Settled(p) {
		t.Errorf("got %+v, settled %t; want a settled pair that is at risk", s, view.Settled(p))
	}
}

func TestStartingAgentIsUnknown(t *testing.T) {
	p := nodetest.ServedPair("sales", func(p *witnessv1.Pair) {
		p.Condition = &witnessv1.Condition{
			Service: witnessv1.ServiceState_SERVICE_STATE_UNKNOWN, Protection: witnessv1.ProtectionState_PROTECTION_STATE_UNKNOWN,
			Detail: "the agent of db1 has just started",
		}
		for _, h := range p.GetHosts() {
			r := h.GetReport()
			r.Starting, r.Serving, r.Engine, r.Complaint = true, false, &witnessv1.EngineState{}, "the database has not answered yet"
		}
	})
	v := plain(0)
	text := v.Summary(p) + v.Show(p) + v.List([]*witnessv1.Pair{p}, p.GetAsOf())
	for _, claim := range []string{"not running", "cannot write", "no writes", "down", "detached", "not answered", "--force"} {
		if strings.Contains(text, claim) {
			t.Errorf("the screens say %q:\n%s", claim, text)
		}
	}
}
