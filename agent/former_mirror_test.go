package agent

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func (d *fakeDB) Retire(context.Context, engine.Peer) (bool, error) {
	if d.currentRole() != engine.RoleMirror {
		return false, nil
	}
	return true, d.halt("retire")
}

func (d *fakeDB) SetPaired(paired bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.paired && !paired {
		d.calls = append(d.calls, "leave pair")
	}
	d.paired = paired
}

func (d *fakeDB) OverrideUnits(_ context.Context, paired bool) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case paired:
		d.calls = append(d.calls, "override units")
	case slices.Contains(d.calls, "override units"): // Otherwise there is nothing to restore.
		d.calls = append(d.calls, "restore units")
	}
	return nil
}

func TestFormerMirrorIsStopped(t *testing.T) {
	for name, off := range map[string]bool{"running": false, "off during the change": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, w *world) {
				h := w.newHost("db2")
				expect := func(when string, want engine.Role) {
					t.Helper()
					time.Sleep(2 * time.Second)
					if got := h.db.currentRole(); got != want {
						t.Fatalf("%s: role %v, want %v", when, got, want)
					}
				}
				startByHand := func(role engine.Role) { _ = h.db.run("by hand", role, engine.CommitsUnknown) }

				startByHand(engine.RoleMirror)
				h.start()
				expect("a standby that was never in a pair", engine.RoleMirror)
				w.set(func() { w.pairs = []*witnessv1.PairAnswer{leasedAnswer()} })
				expect("in a pair", engine.RoleMirror)

				if off {
					h.stop()
				}
				w.set(func() { w.pairs, w.nodes[0].removed = nil, []string{"p-1"} })
				if off {
					h.start()
				}
				expect("after the removal", engine.RoleNone)
				if h.db.countCalls("restore units") != 1 {
					t.Error("the packages' units did not follow the pair")
				}

				h.stop()
				w.set(func() { w.nodes[0].silent = true })
				startByHand(engine.RoleMirror)
				h.start()
				expect("after a reboot without the witness", engine.RoleNone)
				if n := h.db.countCalls("leave pair"); n != 2 {
					t.Errorf("the engine was told of the removal %d times, want once in each run of the agent", n)
				}

				next := leasedAnswer()
				next.Pair = "p-2"
				w.set(func() { w.pairs, w.nodes[0].silent = []*witnessv1.PairAnswer{next}, false })
				time.Sleep(10 * time.Second)
				expect("in a new pair", engine.RoleMirror)
				w.set(func() { w.pairs, w.nodes[0].removed = nil, []string{"p-2"} })
				expect("after the second removal", engine.RoleNone)

				startByHand(engine.RolePrimary)
				expect("as an ordinary database", engine.RolePrimary)
				startByHand(engine.RoleMirror)
				expect("as its administrator's own standby", engine.RoleMirror)
				h.stop()
			})
		})
	}
}
