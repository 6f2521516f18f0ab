package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func setFenceWarning(h *witnessv1.HostState, code string, severity witnessv1.Severity, cause, remedy string) {
	h.Report.FenceLevel = "engine"
	h.Report.Engine.Warnings = []*witnessv1.Warning{{
		Code: code, Severity: severity, Host: h.GetHost(), Remedy: remedy,
		Text: cause + ", so split brain is possible if the agent is killed or frozen",
	}}
}

func withChosenFence(p *witnessv1.Pair) {
	for _, h := range view.AllHosts(p) {
		setFenceWarning(h, "fence_level_chosen", witnessv1.Severity_SEVERITY_NOTICE, "fence.level is set to engine", "")
	}
}

func withFenceFallback(p *witnessv1.Pair) {
	setFenceWarning(p.GetHosts()[1], "fence_fallback", witnessv1.Severity_SEVERITY_CRITICAL,
		"the fence fell back to level engine", "enable the kernel fence")
}

func TestChosenFenceIsListedButHealthy(t *testing.T) {
	for _, p := range []*witnessv1.Pair{nodetest.Pair("sales", withChosenFence), withReplicas(withChosenFence)} {
		if s := view.StateOf(p); s != (view.State{Word: "armed", Level: view.Fine}) {
			t.Errorf("got %+v, want a plain armed pair", s)
		}
		if text := plain(0).Summary(p); !strings.Contains(text, "notice from db1 (fence_level_chosen)") {
			t.Errorf("pair show omits the notice:\n%s", text)
		}
	}
}

func TestFenceFallbackIsNamedButEndsAWait(t *testing.T) {
	p := nodetest.Pair("sales", withFenceFallback)
	if s := view.StateOf(p); s.Word != "at risk" || !strings.Contains(s.Note, "fence") || !view.Settled(p) {
		t.Errorf("got %+v, settled %t; want a settled pair that is at risk", s, view.Settled(p))
	}
}

func TestFenceFallbackTellsItsEffect(t *testing.T) {
	if d := view.Diagnose(nodetest.Pair("sales", withFenceFallback), nil); !strings.Contains(d.Clients, "two primaries") {
		t.Errorf("got %+v, want the effect of a missing fence", d)
	}
}

func TestStartingAgentIsUnknown(t *testing.T) {
	p := nodetest.Pair("sales", func(p *witnessv1.Pair) {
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
