package view_test

import (
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

func makeSick(h *witnessv1.HostState, code string) {
	e := h.GetReport().GetEngine()
	e.Warning, e.Warnings = "it is sick", []*witnessv1.Warning{{
		Code: code, Severity: witnessv1.Severity_SEVERITY_CRITICAL, Host: h.GetHost(), Text: "it is sick",
	}}
}

func TestSickHostTellsItsEffect(t *testing.T) {
	for _, tt := range []struct {
		host       int
		code, want string
	}{
		{0, "disk_slow", "can write to db1, but their commits are slow"},
		{0, "disk_hung", "hang whenever they need the hung disk of db1"},
		{0, "cpu_steal", "can write to db1, but their commits are slow"},
		{1, "link_lossy", "can write to db1, but their commits are slow"},
	} {
		sick := nodetest.ServedPair("sales", func(p *witnessv1.Pair) { makeSick(p.Hosts[tt.host], tt.code) })
		d := view.Diagnose(sick, nil)
		if d.Healthy() || d.Clients != tt.want {
			t.Errorf("%s: got %+v, want that clients %s", tt.code, d, tt.want)
		}
	}
}

func TestSickReplicaNeedsAttention(t *testing.T) {
	p := withReplicas()
	makeSick(p.GetReplicas()[0].GetHost(), "disk_slow")
	if s := view.StateOf(p); s.Level != view.Attention || !strings.Contains(s.Note, "it is sick") {
		t.Errorf("got %+v, want a note about the replica", s)
	}
}

func TestSwitchoverFromSickDiskIsAnnounced(t *testing.T) {
	for code, want := range map[string]bool{"disk_slow": true, "cpu_steal": false} {
		p := nodetest.ServedPair("sales", func(p *witnessv1.Pair) { makeSick(p.Hosts[0], code) })
		if text := (view.View{}).Beforehand(p, ""); strings.Contains(text, "killed") != want {
			t.Errorf("%s: %q", code, text)
		}
	}
}

func TestAdviceNamesTheSickDisk(t *testing.T) {
	for code, kind := range map[string]witnessv1.AdviceKind{
		"repair_disk": witnessv1.AdviceKind_ADVICE_KIND_FIX, "bring_back_standby": witnessv1.AdviceKind_ADVICE_KIND_BRING_BACK,
	} {
		p := nodetest.ServedPair("sales", func(p *witnessv1.Pair) {
			makeSick(p.Hosts[1], "state_dir_hung")
			p.Right, p.FailoverReady = witnessv1.Right_RIGHT_SOLE, false
			p.Advice = &witnessv1.Advice{Steps: []*witnessv1.AdviceStep{{Kind: kind, Code: code, Host: "db2", Lossless: true}}}
		})
		if steps := view.Diagnose(p, nil).Steps; len(steps) == 0 || !strings.Contains(steps[0].Text, "it is sick") {
			t.Errorf("%s: %+v", code, steps)
		}
	}
}
