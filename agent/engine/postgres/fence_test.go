//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// fence fences the host and checks that no process is left that can run. On a busy machine Fence may time out, so it is
// retried, as the agent does.
func (h *host) fence() (took time.Duration) {
	h.t.Helper()
	began := time.Now()
	eventually(h.t, h.name+" is fenced", func() error {
		began = time.Now()
		return h.Fence(timeoutContext(h.t, eventTimeout))
	})
	took = time.Since(began)
	h.t.Logf("fenced in %v", took)
	if left := slices.DeleteFunc(h.serverProcesses(), process.Process.Uninterruptible); len(left) > 0 {
		h.t.Errorf("processes left: %+v", left)
	}
	if !filesys.Exists(h.inst.Path(pgconf.StandbySignal)) {
		h.t.Error("no standby.signal after the fence")
	}
	return took
}

// TestFence fences a server under full load. No commit that starts after Fence returns may be acknowledged, and
// the instance must be usable afterwards.
func TestFence(t *testing.T) {
	t.Parallel()
	a, b := serveAlone(t)
	var fenced sync.WaitGroup
	returned := make(chan struct{})
	for range 4 {
		c := a.newClient()
		fenced.Go(func() {
			for {
				after := false
				select {
				case <-returned:
					after = true
				default:
				}
				err := c.exec("insert into t values (1)", eventTimeout)
				if after && err == nil {
					t.Error("a commit was acknowledged after the fence")
				}
				if err != nil || after {
					return
				}
			}
		})
	}
	a.fence()
	close(returned)
	fenced.Wait()
	if got := a.observeState(); got.Running {
		t.Errorf("after the fence: %+v", got)
	}
	select {
	case exit := <-a.Exits():
		t.Errorf("a requested exit was reported: %+v", exit)
	default:
	}
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
	if got := a.observeState(); got.Role != engine.RoleMirror {
		t.Errorf("started after the fence: %+v", got)
	}
	a.becomePrimary(b)
}

// TestFenceStuck: the fence does not depend on the server's help.
func TestFenceStuck(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	// A client that does not read its result blocks its backend on a full socket.
	c := a.newClient()
	c.Frontend().SendQuery(&pgproto3.Query{String: "select repeat('x', 1000000) from generate_series(1, 1000)"})
	check(t, c.Frontend().Flush())
	eventually(t, "a backend blocked by its client", func() error {
		if a.queryValue("select count(*) from pg_stat_activity where wait_event = 'ClientWrite'") == "0" {
			return errors.New("none")
		}
		return nil
	})
	for _, p := range a.serverProcesses() {
		check(t, unix.Kill(p.PID, unix.SIGSTOP))
	}
	// Fence must restore the file, which is missing after an interrupted promotion.
	files, err := dbuser.Open(a.Engine.cfg.DataDir, a.user)
	check(t, err)
	check(t, files.Remove(pgconf.StandbySignal))
	files.Close()
	a.fence()
	check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
}

// TestFenceOrphans checks that Fence finds backends that outlive their postmaster, which would keep acknowledging
// commits.
func TestFenceOrphans(t *testing.T) {
	t.Parallel()
	a, _ := serveAlone(t)
	pid := parseNumber(t, a.newClient().queryValue("select pg_backend_pid()"))
	check(t, unix.Kill(pid, unix.SIGSTOP)) // So that it does not see the postmaster's death.
	a.signalPostmaster(unix.SIGKILL)
	<-a.Exits()
	a.fence()
	eventually(t, "the orphan exits", func() error {
		if p, err := process.Read(pid); err == nil && !p.Dead() {
			return fmt.Errorf("%+v", p)
		}
		return nil
	})
}

// TestFenceDuringFollow checks that Fence interrupts a long clone with ErrFenced, and that the clone can be
// retried.
func TestFenceDuringFollow(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t, func(c *Config) { c.Rejoin.CloneRate = "1M" })
	a.becomePrimary(b)
	result := make(chan error, 1)
	copying := make(chan struct{})
	var once sync.Once
	go func() {
		result <- b.Follow(t.Context(), a.asPeer(), func(p engine.Progress) {
			if p.Step == "clone" && p.Done > 0 {
				once.Do(func() { close(copying) })
			}
		})
	}()
	<-copying
	if got := b.observeState(); got.Data != engine.DataIncomplete || got.Promotable || got.Step == "" {
		t.Errorf("during a clone: %+v", got)
	}
	began := time.Now()
	check(t, b.Fence(t.Context()))
	if err := <-result; !errors.Is(err, engine.ErrFenced) {
		t.Errorf("the fenced call returned %v", err)
	}
	t.Logf("a clone was cut short in %v", time.Since(began))
	b.editConfig().Rejoin.CloneRate = ""
	b.becomeMirror(a)
}

// TestFenceDuringPromote checks that a fence at any point of a promotion leaves no primary. On any machine, at
// least one fence must finish within the safety margin.
func TestFenceDuringPromote(t *testing.T) {
	startLongTest(t)
	a, b := newHosts(t)
	quickest := eventTimeout
	for _, after := range []int{5, 25, 50, 80, 120} {
		check(t, a.becomeStandby(timeoutContext(t, eventTimeout)))
		ctx, cancel := context.WithTimeout(t.Context(), eventTimeout)
		result := make(chan error, 1)
		go func() { result <- a.Promote(ctx, b.asPeer()) }()
		time.Sleep(time.Duration(after) * time.Millisecond) // The fence must work at any moment.
		quickest = min(quickest, a.fence())
		err := <-result
		cancel()
		if err != nil && !errors.Is(err, engine.ErrFenced) {
			t.Errorf("after %d ms: %v", after, err)
		}
		if left := a.serverProcesses(); len(left) > 0 {
			t.Errorf("after %d ms: processes left: %+v", after, left)
		}
	}
	if quickest > 300*time.Millisecond {
		t.Errorf("the fastest fence took %v, longer than the safety margin", quickest)
	}
}

// TestFenceUnderLoad fences while many busy clients leave the agent little CPU time.
func TestFenceUnderLoad(t *testing.T) {
	startLongTest(t)
	a, _ := serveAlone(t)
	var clients sync.WaitGroup
	for range 40 {
		c := a.newClient()
		clients.Go(func() {
			for c.exec("insert into t values (1)", eventTimeout) == nil {
			}
		})
	}
	c := a.newClient()
	eventually(t, "all clients are writing", func() error {
		if n := parseNumber(t, c.queryValue("select count(*) from t")); n < 400 {
			return fmt.Errorf("%d rows", n)
		}
		return nil
	})
	a.fence()
	clients.Wait()
}
