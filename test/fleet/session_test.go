package fleet

import (
	"context"
	"syscall"
	"testing"
	"time"
)

// TestLostSession checks that nodes, agents and the pair survive the exit of the shell that started them.
func TestLostSession(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	f, err := Start(ctx, Options{Engine: "demo", Pairs: []string{"sales"}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WaitArmed(ctx, 3*time.Minute, "sales"); err != nil {
		t.Fatal(err)
	}
	before, err := f.Get(ctx, "sales")
	if err != nil {
		t.Fatal(err)
	}
	programs := map[string]*process{}
	for _, n := range f.Nodes {
		programs[n.ID] = n.process
	}
	for _, h := range f.hosts {
		programs[h.Name] = h.agentProcess()
	}
	for range 2 {
		for _, p := range programs {
			p.signal(syscall.SIGHUP)
		}
	}
	time.Sleep(before.GetPolicy().GetLease().AsDuration() + 2*time.Second)
	for name, p := range programs {
		select {
		case <-p.done:
			t.Errorf("%s exited with its session: %v", name, p.cmd.ProcessState)
		default:
		}
	}
	after, err := f.Get(ctx, "sales")
	if err != nil || !Armed(after) || after.GetEpoch() != before.GetEpoch() {
		t.Errorf("epoch %d, then %v, %v", before.GetEpoch(), after, err)
	}
}
