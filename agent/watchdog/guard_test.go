package watchdog

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

const testLease = 2700 * time.Millisecond

// guardedAgent plays the agent of a primary, with a real Guard.
type guardedAgent struct {
	t     *testing.T
	store state.Store
	began time.Time
	pipe  *io.PipeWriter
}

func (a *guardedAgent) now() lease.Instant { return lease.Instant(time.Hour).Add(time.Since(a.began)) }

func (a *guardedAgent) renew(endless bool) {
	if err := a.store.Mark("db").Write(lease.Renew{Epoch: 3, Until: a.now().Add(testLease), Endless: endless}); err != nil {
		a.t.Fatal(err)
	}
}

// run pings for the given time, and renews the lease as often if renews is set.
func (a *guardedAgent) run(d time.Duration, renews bool) {
	for end := time.Now().Add(d); ; time.Sleep(pingInterval) {
		if renews {
			a.renew(false)
		}
		_, _ = fmt.Fprintln(a.pipe, int64(a.now()))
		if !time.Now().Before(end) {
			return
		}
	}
}

func (a *guardedAgent) exit() { _ = a.pipe.Close() }

// slowEngine calls a function during each health check.
type slowEngine struct {
	*countingEngine
	during func()
}

func (e slowEngine) Observe(ctx context.Context) (engine.State, error) {
	e.during()
	return e.countingEngine.Observe(ctx)
}

func TestGuard(t *testing.T) {
	const s, never = time.Second, -1
	freeze := func(a *guardedAgent) { a.run(10*s, true); time.Sleep(4 * s) }
	kill := func(a *guardedAgent) { a.run(10*s, true); a.exit() }
	for name, c := range map[string]struct {
		eng         countingEngine
		renewsInRun bool // a lease arrives during the health check
		agent       func(*guardedAgent)
		want        time.Duration // when the first fence is due
		count       int           // how many there are in all, if that matters
	}{
		"frozen":             {agent: freeze, want: 10*s + testLease},
		"frozen, and hangs":  {eng: countingEngine{hangs: true}, agent: freeze, want: 10*s + testLease + guardProbeTimeout},
		"frozen, and fails":  {eng: countingEngine{fails: 2}, agent: freeze, want: 10*s + testLease + 2*retryDelay},
		"frozen on a mirror": {eng: countingEngine{role: engine.RoleMirror}, agent: freeze, want: never},
		"killed":             {agent: kill, want: 10*s + testLease, count: 1},
		"frozen before the lease expires without a renewal": {
			agent: func(a *guardedAgent) { a.run(0, true); a.run(2500*time.Millisecond, false); time.Sleep(s) }, want: testLease,
		},
		"frozen and killed while standalone": {
			agent: func(a *guardedAgent) { a.run(s, true); a.renew(true); time.Sleep(time.Minute) }, want: never,
		},
		"restarted within the lease": {want: never, agent: func(a *guardedAgent) {
			kill(a)
			time.Sleep(2 * s)
			a.renew(false)
		}},
		"the agent runs on without a lease, and may start the database": {want: testLease, count: 1, agent: func(a *guardedAgent) {
			a.run(0, true)
			a.run(time.Minute, false)
			a.renew(true)
		}},
		"the mark had expired before the agent started": {want: never, agent: func(a *guardedAgent) {
			a.renew(false)
			time.Sleep(time.Minute)
			a.run(time.Minute, false)
			a.renew(true)
		}},
		"renewed during the health check": {renewsInRun: true, agent: freeze, want: never},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				cfg, store := oneInstance(dir)
				file := lease.File{Pair: "p", Name: "payroll", Epoch: 3, Primary: "a", Mirror: "b", Longest: 3 * s}
				if err := store.Epoch("db").Save(file); err != nil {
					t.Fatal(err)
				}
				lock, err := store.Lock()
				if err != nil {
					t.Fatal(err)
				}
				defer lock.Close()
				input, pipe := io.Pipe()
				a := &guardedAgent{t: t, store: store, began: time.Now(), pipe: pipe}
				counted := c.eng
				counted.role = max(counted.role, engine.RolePrimary)
				var eng engine.Engine = &counted
				if c.renewsInRun {
					eng = slowEngine{&counted, func() { a.renew(true) }}
				}
				done := make(chan error)
				go func() {
					o := KeeperOptions{Clock: a.now, Engines: map[string]engine.Engine{"db": eng}}
					done <- Guard(t.Context(), cfg, o, bufio.NewReader(input), io.Discard)
				}()
				c.agent(a)
				a.exit()
				exited := time.Now()
				if err := <-done; err != nil || time.Since(exited) > file.Longest {
					t.Errorf("returned %v, %v after its agent", err, time.Since(exited))
				}
				if c.count > 0 && len(counted.fenced) != c.count {
					t.Errorf("fenced %d times, want %d", len(counted.fenced), c.count)
				}
				checkGuard(t, a.began, counted.fenced, c.want)
			})
		})
	}
}

func checkGuard(t *testing.T, began time.Time, fenced []time.Time, want time.Duration) {
	t.Helper()
	switch {
	case want < 0 && len(fenced) > 0:
		t.Errorf("fenced after %v, never expected", fenced[0].Sub(began))
	case want >= 0 && len(fenced) == 0:
		t.Errorf("not fenced, want after %v", want)
	case want >= 0:
		if late := fenced[0].Sub(began) - want; late < 0 || late > guardFenceDelay {
			t.Errorf("fenced %v after the lease expired", late)
		}
	}
}

func TestGuardGetsTheConfigurationOfItsAgent(t *testing.T) {
	text := "host: a\nwitness: {endpoints: [w1]}\nlink: {advertise: \"a:7412\"}\ninstances:\n" +
		"  - {name: db, engine: demo, demo: {data_dir: '" + t.TempDir() + "', listen: \"a:1\"}}\n"
	var sent strings.Builder
	pings := make(chan struct{})
	close(pings)
	new(Keeper).sendPings(Process{Config: []byte(text), Input: nopCloser{&sent}}, pings)
	c, err := ReadConfig(bufio.NewReader(strings.NewReader(sent.String())))
	if err != nil || c.Host != "a" || len(c.Instances) != 1 {
		t.Errorf("got %+v, %v", c, err)
	}
	if _, err := ReadConfig(bufio.NewReader(strings.NewReader(""))); err == nil {
		t.Error("no error without an agent")
	}
}

type nopCloser struct{ io.Writer }

func (nopCloser) Close() error { return nil }
