package fence

import (
	"context"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/test/testenv"
)

// childEnv makes the test binary act as an agent. Its value is "namespace lifetime step".
const childEnv = "WITNESSD_FENCE_CHILD"

func TestMain(m *testing.M) {
	if what := os.Getenv(childEnv); what != "" {
		if err := runChild(what); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	// The tests mostly wait for leases to expire, so one test per CPU would leave the CPUs idle.
	// -parallel still overrides this, because flags are parsed later.
	if err := flag.Set("test.parallel", "12"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// runChild fences main and opens it for the lifetime. It pauses itself at the given step of that renewal, or
// renews forever for step "none".
func runChild(what string) error {
	var namespace, life, step string
	if _, err := fmt.Sscan(what, &namespace, &life, &step); err != nil {
		return err
	}
	d, err := time.ParseDuration(life)
	if err != nil {
		return err
	}
	f, err := os.Open("/run/netns/" + namespace)
	if err != nil {
		return err
	}
	defer f.Close()
	w := &testNetwork{partner: &testHost{ip4: netip.MustParseAddr("10.77.0.2"), ip6: netip.MustParseAddr("fd77::2")}}
	armed := make(chan struct{})
	var stops atomic.Int32
	o := KernelOptions{
		Table: table, Clock: now, Services: []StartService{{Service: w.newService("main")}},
		seams: seams{netns: int(f.Fd()), at: func(at string) {
			select {
			case <-armed:
			default:
				return
			}
			// After resuming it is paused again, before it can fix what it may have done.
			here := strings.ReplaceAll(at, " ", "_") == step
			if here && stops.CompareAndSwap(0, 1) || at == "sent" && stops.CompareAndSwap(1, 2) {
				// Signal this thread: with a process-directed signal the caller would run on briefly.
				_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGSTOP)
			}
		}},
	}
	k, err := OpenKernel(context.Background(), o)
	if err != nil {
		return err
	}
	close(armed)
	for {
		k.Open("main", Right{Until: now().Add(d)})
		if step != "none" {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	time.Sleep(time.Minute)
	return k.Close()
}

// startChildAgent starts a child on the fenced host.
func (w *testNetwork) startChildAgent(life time.Duration, step string) *exec.Cmd {
	w.t.Helper()
	c := exec.Command(os.Args[0])
	c.Env = append(os.Environ(), fmt.Sprintf("%s=%s %v %s", childEnv, w.host.name, life, step))
	c.Stdout, c.Stderr = w.t.Output(), w.t.Output()
	if err := c.Start(); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
	})
	return c
}

// An agent that is paused at any point of a renewal, and resumes after the lease has expired, opens nothing.
func TestKernelStoppedInRenewal(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"before token", "token", "clock read", "ready", "sent"} {
		t.Run(step, func(t *testing.T) {
			const life = 2 * time.Second
			w := newTestNetwork(t)
			w.host.startServer(servicePort)
			begun := now()
			agent := w.startChildAgent(life, strings.ReplaceAll(step, " ", "_"))
			eventually(t, "stopped", func() bool { return testenv.IsFrozen(t, agent.Process.Pid) })
			if step == "sent" {
				w.openUntil(begun.Add(life))
			} else if w.client.canReach(w.host.addrPort(servicePort)) {
				t.Error("open while stopped")
			}
			time.Sleep(life + slack)
			closed := func() {
				t.Helper()
				for end := time.Now().Add(200 * time.Millisecond); time.Now().Before(end); {
					if w.client.canReach(w.host.addrPort(servicePort)) {
						t.Fatal("open although the lease had expired")
					}
				}
			}
			goOn := func() {
				t.Helper()
				if err := agent.Process.Signal(syscall.SIGCONT); err != nil {
					t.Fatal(err)
				}
			}
			goOn()
			closed()
			if step != "sent" {
				eventually(t, "stopped again", func() bool { return testenv.IsFrozen(t, agent.Process.Pid) })
				closed()
				goOn()
			}
			closed()
			if testenv.IsFrozen(t, agent.Process.Pid) {
				t.Error("the agent did not resume, so the test is inconclusive")
			}
		})
	}
}

// After the agent is killed, the port closes on expiry. A restart before then takes over without a gap.
func TestKernelAgentKilled(t *testing.T) {
	const life = 3 * time.Second // longer than an agent on a busy machine takes to renew, or to start
	w := newTestNetwork(t)
	w.host.startServer(servicePort)
	agent := w.startChildAgent(life, "none")
	eventually(t, "open", func() bool {
		return w.client.canReach(w.host.addrPort(servicePort)) && newNetRules(table, int(w.host.file.Fd())).isOpen()
	})
	c, err := w.client.dial(w.host.addrPort(servicePort))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	mustTalk := func() {
		t.Helper()
		for end := now().Add(life * 3 / 2); now() < end; time.Sleep(10 * time.Millisecond) {
			if err := roundTrip(c); err != nil {
				t.Fatalf("cut in spite of renewals: %v", err)
			}
		}
	}
	mustTalk()
	kill := func() {
		t.Helper()
		if err := agent.Process.Kill(); err != nil {
			t.Fatal(err)
		}
		_ = agent.Wait()
	}
	kill()
	agent = w.startChildAgent(life, "none")
	mustTalk()
	kill()
	killed := now()
	measureCutDelay(t, c, killed.Add(life))
	if w.client.canReach(w.host.addrPort(servicePort)) {
		t.Error("open after expiry")
	}
	list, err := newNetRules(table, int(w.host.file.Fd())).showTable()
	if err != nil || len(list) != 1 || list[0].Open {
		t.Errorf("shown %+v, %v", list, err)
	}
}

func (r *netRules) isOpen() bool {
	list, err := r.showTable()
	return err == nil && len(list) == 1 && list[0].Open
}
