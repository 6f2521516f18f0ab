package witnessd_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// respondToChecks makes the host refuse the value "bad", until the test ends.
func (h *host) respondToChecks(t *testing.T) {
	go func() {
		for ; t.Context().Err() == nil; time.Sleep(50 * time.Millisecond) {
			h.mu.Lock()
			order := h.answer.GetSettingsCheck()
			h.mu.Unlock()
			if order == nil {
				continue
			}
			result := &witnessv1.SettingsCheckResult{Id: order.GetId()}
			if s := order.GetSettings()[0]; s.GetValue() == "bad" {
				result.Refused = []string{s.GetName()}
			}
			h.updateReport(func(r *witnessv1.PairReport) { r.SettingsCheck = result })
		}
	}()
}

// TestExplainConfigure: only a host's own response to this very check counts as accepted, and nothing is stored.
func TestExplainConfigure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		t.Cleanup(func() { time.Sleep(time.Second) }) // for respondToChecks to end
		a.respondToChecks(t)
		time.Sleep(3 * time.Second)
		before := w.commitIndex()
		explain := func(name, value string) (*witnessv1.ExplainConfigureResponse, error) {
			return w.adminClient(w.anyFollower()).ExplainConfigure(t.Context(), &witnessv1.ExplainConfigureRequest{
				Pair: "sales", Set: []*witnessv1.Setting{{Name: name, Value: value}},
			})
		}
		expect := func(value, want string) {
			t.Helper()
			response, err := explain("jit", value)
			got := ""
			for _, h := range response.GetHosts() {
				got += fmt.Sprintf("%s %t %s %s;", h.GetHost(), h.GetAccepted(), h.GetRefused(), h.GetUnchecked())
			}
			if err != nil || got != want {
				t.Errorf("got %s, %v; want %s", got, err, want)
			}
		}
		expect("on", "a true [] [];b false [] [its agent did not respond in time];")
		b.updateReport(func(r *witnessv1.PairReport) {
			r.SettingsCheck = &witnessv1.SettingsCheckResult{Id: 2}
		})
		time.Sleep(time.Second)
		expect("bad", "a false [jit] [];b false [] [its agent did not respond in time];")
		b.respondToChecks(t)
		done := make(chan struct{})
		go func() {
			defer close(done)
			expect("bad", "a false [jit] [];b false [jit] [];")
		}()
		expect("on", "a true [] [];b true [] [];")
		<-done
		_, err := explain("j i t", "on")
		wantReason(t, err, "BAD_SPEC")
		if p := w.getPair(w.waitLeader()); p.GetShared() != nil || w.commitIndex() != before {
			t.Errorf("dry runs have added %d entries, and the settings %v", w.commitIndex()-before, p.GetShared())
		}
		b.leave()
		time.Sleep(10 * time.Second)
		expect("on", "a true [] [];b false [] [its agent is not reporting];")
	})
}
