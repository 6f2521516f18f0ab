package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// riskDelay is how long a finding must last, as the manual states it.
const riskDelay = 8 * time.Second

// formatRisks lists the risks of a report.
func formatRisks(r *witnessv1.PairReport) string {
	var list []string
	for _, w := range r.GetRisks().GetWarnings() {
		list = append(list, w.GetCode()+" "+w.GetSeverity().String())
	}
	return strings.Join(list, ", ")
}

func (h *testHost) wantRisks(when, want string) {
	h.w.t.Helper()
	if got := formatRisks(h.lastReport()); got != want {
		h.w.t.Errorf("%s: %s has the risks %q, want %q", when, h.name, got, want)
	}
}

// wantNoRiskSoFar checks every report of every host.
func (w *world) wantNoRiskSoFar() {
	w.t.Helper()
	if r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return formatRisks(r) != "" }); r != nil {
		w.t.Errorf("%s has reported %v", r.GetMember().GetHost(), r.GetRisks())
	}
}

func TestBrokenLinkIsARisk(t *testing.T) {
	t.Parallel()
	const broken = "agent_unreachable SEVERITY_CRITICAL"
	for name, c := range map[string]struct {
		closed          []string
		primary, mirror string
	}{
		"the mirror's port":  {[]string{"db2:7412"}, broken, ""},
		"the primary's port": {[]string{"db1:7412"}, "", broken},
		"both":               {[]string{"db1:7412", "db2:7412"}, broken, broken},
	} {
		inBubble(t, 1, func(t *testing.T, w *world) {
			a, b := startPair(t, w)
			defer a.stop()
			defer b.stop()
			for _, address := range c.closed {
				w.cut(address)
			}
			time.Sleep(riskDelay)
			w.wantNoRiskSoFar()
			time.Sleep(5 * time.Second)
			a.wantRisks(name, c.primary)
			b.wantRisks(name, c.mirror)
			w.set(func() { clear(w.cuts) })
			time.Sleep(4 * time.Second)
			a.wantRisks(name+", opened", "")
			b.wantRisks(name+", opened", "")
		})
	}
}

func TestRestartsAndLostHostsAreNoRisk(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		a, b := startPair(t, w)
		defer a.stop()
		for _, h := range []*testHost{a, b} {
			h.stop()
			time.Sleep(time.Second)
			h.start()
			time.Sleep(2 * riskDelay)
		}
		b.stop()
		a.db.mu.Lock()
		a.db.st.Mirror = engine.MirrorStatus{}
		a.db.mu.Unlock()
		time.Sleep(3 * riskDelay)
		w.wantNoRiskSoFar()
	})
}

// A restarted agent never denies that its primary serves without adding that it does not know yet.
func TestRestartedAgentReportsStarting(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startPrimary(t, w)
		h.stop()
		w.set(func() { w.nodes[0].heartbeats = nil })
		h.db.failHealthChecks(errors.New("too many clients"))
		h.start()
		time.Sleep(time.Second)
		h.db.failHealthChecks(nil)
		time.Sleep(2 * time.Second)
		if r := w.nodes[0].lastReport(func(r *witnessv1.PairReport) bool { return r.GetServing() == r.GetStarting() }); r != nil {
			t.Errorf("reported %v, want either serving or starting", r)
		}
		if !h.lastReport().GetServing() {
			t.Error("the primary does not serve again")
		}

		h.stop()
		_ = h.db.halt("crash")
		w.setSilent(true)
		h.start()
		defer h.stop()
		time.Sleep(time.Second)
		if r := h.lastReport(); r.GetServing() || r.GetStarting() {
			t.Errorf("reported %v of a stopped database", r)
		}
	})
}
