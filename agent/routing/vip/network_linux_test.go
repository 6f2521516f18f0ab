package vip

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/need"
)

// childEnv makes the test binary act as an agent. Its value is "lifetime partner", where partner means that the
// partner is known to have held the addresses.
const childEnv = "WITNESSD_VIP_CHILD"

func TestMain(m *testing.M) {
	if what := os.Getenv(childEnv); what != "" {
		if err := runChild(what); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
	}
	os.Exit(m.Run())
}

const virtual4, virtual6 = "10.77.0.9", "fd77::9"

// runChild holds the addresses under a continuously renewed lease, and prints their status when it changes.
func runChild(what string) error {
	text, _, partner := strings.Cut(what, " ")
	life, err := time.ParseDuration(text)
	if err != nil {
		return err
	}
	renewal := func() lease.Renew { return lease.Renew{Epoch: 1, Until: clock.Boot[lease.Instant]().Add(life)} }
	k := Open(context.Background(), Options{
		Addresses: []netip.Prefix{netip.MustParsePrefix(virtual4 + "/32"), netip.MustParsePrefix(virtual6 + "/128")},
		Clock:     clock.Boot[lease.Instant], Alarm: clock.NewAlarm[lease.Instant](), Found: renewal(),
	})
	if partner {
		k.HeldByPartner([]string{virtual4, virtual6})
	}
	for last := ""; ; time.Sleep(100 * time.Millisecond) {
		k.Extend(renewal())
		shown, err := json.Marshal(k.Show())
		if err != nil {
			return err
		}
		if string(shown) != last {
			last = string(shown)
			fmt.Println(last)
		}
	}
}

// lab is a bridge that connects a client and two hosts.
type lab struct {
	t            *testing.T
	client, a, b string // names of network namespaces
}

var labs atomic.Int32

func newLab(t *testing.T) lab {
	t.Helper()
	need.Root(t, "network namespaces")
	need.Program(t, "ip")
	t.Parallel()
	name := fmt.Sprintf("wfv%d-%d", os.Getpid(), labs.Add(1))
	l := lab{t: t, client: name + "c", a: name + "a", b: name + "b"}
	for i, space := range []string{l.client, l.a, l.b} {
		l.runIP("netns add " + space)
		t.Cleanup(func() { l.runIP("netns del " + space) })
		device := "eth0"
		if space == l.client {
			l.runIP("-n " + space + " link add eth0 type bridge")
		} else {
			l.runIP(fmt.Sprintf("-n %s link add eth0 type veth peer name port%d netns %s", space, i, l.client))
			l.runIP(fmt.Sprintf("-n %s link set port%d master eth0 up", l.client, i))
		}
		l.runIP(fmt.Sprintf("-n %s addr add 10.77.0.%d/24 dev %s", space, i+1, device))
		l.runIP(fmt.Sprintf("-n %s addr add fd77::%d/64 dev %s nodad", space, i+1, device))
		l.runIP(fmt.Sprintf("-n %s link set %s up", space, device))
		l.runIP(fmt.Sprintf("-n %s link set lo up", space))
	}
	l.eventually("the network is up", func() bool { return l.resolveMAC("10.77.0.2") != "" && l.resolveMAC("fd77::3") != "" })
	// Until then an interface has no source address for neighbor discovery.
	l.eventually("link-local addresses", func() bool {
		return !strings.Contains(l.runIP("-n "+l.a+" addr")+l.runIP("-n "+l.b+" addr"), "tentative")
	})
	return l
}

func (l lab) runIP(command string) string {
	l.t.Helper()
	out, err := exec.Command("ip", strings.Fields(command)...).CombinedOutput()
	if err != nil {
		l.t.Fatalf("ip %s: %v\n%s", command, err, out)
	}
	return string(out)
}

func (l lab) eventually(what string, is func() bool) {
	l.t.Helper()
	for end := time.Now().Add(15 * time.Second); !is(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			l.t.Fatalf("not within 15 s: %s", what)
		}
	}
}

// resolveMAC returns the MAC address to which the client resolves an address now, or "".
func (l lab) resolveMAC(address string) string {
	for range 20 {
		_ = exec.Command("ip", "netns", "exec", l.client, "bash", "-c", "echo >/dev/udp/"+address+"/9").Run()
		if mac := l.neighborEntry(address); mac != "" {
			return mac
		}
		time.Sleep(10 * time.Millisecond)
	}
	return ""
}

// neighborEntry returns the client's cached MAC address, without resolving.
func (l lab) neighborEntry(address string) string {
	_, mac, _ := strings.Cut(l.runIP("-n "+l.client+" neigh show "+address), "lladdr ")
	mac, _, _ = strings.Cut(mac, " ")
	return mac
}

// macOf returns the MAC address of a host.
func (l lab) macOf(space string) string {
	_, mac, _ := strings.Cut(l.runIP("-n "+space+" link show eth0"), "link/ether ")
	mac, _, _ = strings.Cut(mac, " ")
	return mac
}

// countAddresses returns how many of the two addresses a host has.
func (l lab) countAddresses(space string) int {
	all := l.runIP("-n " + space + " -o addr show dev eth0")
	return strings.Count(all, virtual4+"/") + strings.Count(all, virtual6+"/")
}

// startAgent starts a child on a host, and returns what it prints.
func (l lab) startAgent(space, what string) (*exec.Cmd, *bufio.Scanner) {
	l.t.Helper()
	c := exec.Command("ip", "netns", "exec", space, os.Args[0])
	c.Env = append(os.Environ(), childEnv+"="+what)
	out, err := c.StdoutPipe()
	if err != nil {
		l.t.Fatal(err)
	}
	c.Stderr = l.t.Output()
	if err := c.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() {
		_ = c.Process.Kill()
		_, _ = io.Copy(io.Discard, out)
		_ = c.Wait()
	})
	return c, bufio.NewScanner(out)
}

// However the agent fails, its addresses expire within a second of the lease. The other host takes them over, and
// its announcement updates the clients.
func TestAgentGone(t *testing.T) {
	const life = 2700 * time.Millisecond
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "frozen": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			agent, _ := l.startAgent(l.a, life.String())
			l.eventually("a has the addresses", func() bool { return l.countAddresses(l.a) == 2 })
			for _, address := range []string{virtual4, virtual6} {
				if got := l.resolveMAC(address); got != l.macOf(l.a) {
					t.Errorf("%s is at %q, want a", address, got)
				}
			}
			if from := l.runIP("-n " + l.a + " route get 10.77.0.1"); !strings.Contains(from, "src 10.77.0.2") {
				t.Errorf("the host uses a virtual address as its source: %s", from)
			}
			time.Sleep(2 * life) // it must stay while the lease is renewed
			if l.countAddresses(l.a) != 2 {
				t.Fatal("lost in spite of renewals")
			}
			if err := agent.Process.Signal(signal); err != nil {
				t.Fatal(err)
			}
			gone := time.Now()
			l.eventually("gone", func() bool { return l.countAddresses(l.a) == 0 })
			// A lease with 2.7 s left has a safety margin of 300 ms.
			if late := time.Since(gone) - life - 300*time.Millisecond; late > time.Second || late < -time.Second {
				t.Errorf("gone %v after the lease's end", late)
			}
			l.startAgent(l.b, life.String()+" partner")
			// The client still has the old MAC address cached, and must update it from the announcement alone.
			l.eventually("the client knows b", func() bool {
				return l.neighborEntry(virtual4) == l.macOf(l.b) && l.neighborEntry(virtual6) == l.macOf(l.b)
			})
		})
	}
}

// An address is not taken over if another machine has it or the host has it permanently.
func TestTaken(t *testing.T) {
	l := newLab(t)
	l.runIP("-n " + l.client + " addr add " + virtual4 + "/32 dev eth0")
	l.runIP("-n " + l.client + " addr add " + virtual6 + "/128 dev eth0 nodad")
	_, output := l.startAgent(l.a, "3s")
	for output.Scan() && strings.Count(output.Text(), l.macOf(l.client)) != 2 {
		t.Log(output.Text())
	}
	if l.countAddresses(l.a) != 0 {
		t.Error("taken from another machine")
	}
	if err := output.Err(); err != nil {
		t.Error(err)
	}
}

func TestOverlappingPrefixAddsNoRoute(t *testing.T) {
	l := newLab(t)
	for given, want := range map[string]string{
		"10.77.0.9/28": "10.77.0.9/32", "10.77.0.9/16": "10.77.0.9/32", "10.77.0.9/24": "10.77.0.9/24",
		"10.99.0.9/24": "10.99.0.9/24",
	} {
		l.runInside(l.a, func() error {
			p, err := hostNetwork{name: "eth0"}.findAddress(netip.MustParsePrefix(given))
			if p.address.String() != want {
				t.Errorf("%s would be added as %v, want %s", given, p.address, want)
			}
			return err
		})
	}
}
