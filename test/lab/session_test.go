package lab

import (
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// TestLostSession checks that nodes, agents and the pair survive the exit of the shell that started them.
func TestLostSession(t *testing.T) {
	need.Time(t)
	t.Parallel()
	f, ctx := startLab(t, Spec{Options: Options{Engine: "demo"}}), t.Context()
	clients := startWriters(t, f)
	before, err := f.Get(ctx, "sales")
	must(t, err)
	for range 2 {
		for _, n := range f.Nodes {
			n.process.signal(syscall.SIGHUP)
		}
		for _, h := range f.hosts {
			h.process.signal(syscall.SIGHUP)
		}
	}
	time.Sleep(before.GetPolicy().GetLease().AsDuration() + 2*time.Second)
	must(t, clients.Check(ctx).Err()) // It reports every exit.
	after, err := f.Get(ctx, "sales")
	if err != nil || !Armed(after) || after.GetEpoch() != before.GetEpoch() {
		t.Errorf("epoch %d, then %v, %v", before.GetEpoch(), after, err)
	}
}
