package agent

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/hook"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// hookedHost is a primary whose primary hook fails until repairHook is called.
type hookedHost struct {
	*testHost
	dir string
}

func startHookedPrimary(t *testing.T, w *world) hookedHost {
	t.Helper()
	h := hookedHost{w.newHost("db1"), t.TempDir()}
	const script = `echo "$WITNESS_EVENT:$WITNESS_EPOCH" >>$0/calls; test $WITNESS_EVENT != primary -o -e $0/repaired`
	h.customize = func(c *config.Config, _ *Options) {
		c.Hooks = []hook.Hook{{Command: []string{"/bin/sh", "-c", script, h.dir}}}
	}
	w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
	partner := w.newHost("db2")
	partner.start()
	t.Cleanup(partner.stop)
	h.start()
	time.Sleep(8 * time.Second) // a lease until the promotion, then attempts 1 s and 2 s apart
	h.wantRisks("after a failure", "primary_hook_failed SEVERITY_CRITICAL")
	return h
}

func (h hookedHost) repairHook() {
	if err := os.WriteFile(filepath.Join(h.dir, "repaired"), nil, 0o600); err != nil {
		h.w.t.Fatal(err)
	}
}

// takeCalls returns the events for which the hook has run since the previous call.
func (h hookedHost) takeCalls() []string {
	path := filepath.Join(h.dir, "calls")
	raw, _ := os.ReadFile(path) // absent: none
	_ = os.Remove(path)
	return strings.Fields(string(raw))
}

func (h hookedHost) wantCalls(when string, want ...string) {
	h.w.t.Helper()
	if got := h.takeCalls(); !slices.Equal(got, want) {
		h.w.t.Errorf("%s: the hook ran for %q, want %q", when, got, want)
	}
}

func TestPrimaryHookIsRetriedUntilItSucceeds(t *testing.T) {
	for name, restarts := range map[string]bool{"in the same run": false, "after a restart": true} {
		inBubble(t, 1, func(t *testing.T, w *world) {
			h := startHookedPrimary(t, w)
			h.wantCalls(name, "primary:1", "primary:1", "primary:1")
			h.repairHook()
			if restarts {
				h.stop()
				h.start()
			}
			time.Sleep(time.Minute)
			h.wantCalls(name, "primary:1")
			h.wantRisks(name, "")

			h.stop()
			h.start()
			defer h.stop()
			time.Sleep(time.Minute)
			h.wantCalls(name + ", and a restart after the success")
		})
	}
}

func TestPrimaryHookIsNotRetriedAfterItsEpoch(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, w *world) {
		h := startHookedPrimary(t, w)
		defer h.stop()
		h.takeCalls()
		w.set(func() {
			w.pairs[0].Epoch++
			w.pairs[0].Revision++
			w.pairs[0].Primary, w.pairs[0].Mirror = "db2", "db1"
		})
		time.Sleep(time.Minute)
		h.wantCalls("after the demotion", "fenced:2", "mirror:2")
		h.wantRisks("after the demotion", "")
	})
}
