package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// network gives every node and host a network namespace, joined by a bridge in another namespace. It is isolated
// from the real network, so its addresses cannot conflict.
type network struct {
	owner string // prefix of the namespace names
	wired []*namespace
	hub   *namespace // the switch
	lines bool       // machines that join from now on get a user-space cable
	// routed makes the switch a router that answers all ARP requests, and knows each machine's one address.
	routed bool
}

// routerMAC is the address of every port of a routed network.
const routerMAC = "02:77:00:00:ff:fe"

// namespace is the network of one simulated machine. A nil namespace stands for the real network.
type namespace struct {
	name    string     // the kernel's, as `ip netns` shows it
	address netip.Addr // on eth0
	mac     string     // of eth0
	port    string     // the other end of the cable, in the switch
	network *network
	lined   bool           // uses a user-space cable
	cable   *cable         // nil while powered off, or with a veth
	line    Line           // current loss and delay
	site    *site          // nil: no delay between sites
	root    *root          // nil: this machine's files and processes
	aliases []netip.Prefix // further addresses on eth0

	file   atomic.Pointer[os.File] // handle for entering the namespace
	former []*os.File              // from before reboots; kept open for threads about to enter
}

// namespacePrefix marks the fleet's namespaces. The creator's PID follows.
const namespacePrefix = "wfl-"

// newNetwork creates the switch and removes leftovers of dead fleets. name must be unique within this process.
func newNetwork(name string) (*network, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("hosts as network namespaces need root: run this as root")
	}
	if err := removeLeftovers(); err != nil {
		return nil, err
	}
	n := &network{owner: fmt.Sprintf("%s%d-%s-", namespacePrefix, os.Getpid(), name)}
	var err error
	if n.hub, err = n.addNamespace("switch"); err != nil {
		return nil, err
	}
	return n, n.hub.runIP("link add br0 type bridge", "link set br0 up")
}

// addNamespace creates a namespace that is not wired yet.
func (n *network) addNamespace(machine string) (*namespace, error) {
	s := &namespace{name: n.owner + machine, network: n}
	n.wired = append(n.wired, s)
	return s, s.createNetns()
}

func (s *namespace) createNetns() error {
	if err := runIP("netns add " + s.name); err != nil {
		return err
	}
	file, err := os.Open(filepath.Join("/run/netns", s.name))
	if err != nil {
		return fmt.Errorf("open network namespace: %w", err)
	}
	s.file.Store(file)
	return s.runIP("link set lo up")
}

// addMachine creates a machine's namespace and wires it to the switch.
func (n *network) addMachine(machine string) (*namespace, error) {
	s, err := n.addNamespace(machine)
	if err != nil {
		return nil, err
	}
	number := len(n.wired)
	s.address = netip.AddrFrom4([4]byte{10, 77, byte(number >> 8), byte(number)})
	s.mac = fmt.Sprintf("02:77:00:00:%02x:%02x", number>>8, number&0xff)
	s.port = fmt.Sprintf("port%d", number)
	s.lined = n.lines
	return s, s.connectToSwitch()
}

// connectToSwitch links the namespace to the switch.
func (s *namespace) connectToSwitch() error {
	hub := s.network.hub
	var err error
	if s.lined {
		err = s.layLine()
	} else {
		err = s.runIP(
			fmt.Sprintf("link add eth0 address %s type veth peer name %s netns %s", s.mac, s.port, hub.name),
			fmt.Sprintf("addr add %s/16 dev eth0", s.address),
			"link set eth0 up")
	}
	for _, alias := range s.aliases {
		err = errors.Join(err, s.addAlias(alias))
	}
	if err != nil {
		return err
	}
	if s.network.routed {
		return s.connectToRouter()
	}
	return hub.runIP(fmt.Sprintf("link set %s master br0", s.port), fmt.Sprintf("link set %s up", s.port))
}

func (s *namespace) connectToRouter() error {
	hub := s.network.hub
	err := hub.runInside(func() error {
		return run("sysctl", "-q", "net.ipv4.ip_forward=1", "net.ipv4.conf.all.proxy_arp=1",
			"net.ipv4.neigh."+s.port+".proxy_delay=0")
	})
	return errors.Join(err, hub.runIP(fmt.Sprintf("link set %s address %s up", s.port, routerMAC),
		fmt.Sprintf("route add %s dev %s", s.address, s.port),
		fmt.Sprintf("neigh add %s lladdr %s dev %s", s.address, s.mac, s.port)))
}

// addAlias skips IPv6's duplicate address detection, during which no server could listen on the address.
func (s *namespace) addAlias(alias netip.Prefix) error {
	command := fmt.Sprintf("addr add %s dev eth0", alias)
	if alias.Addr().Is6() {
		command += " nodad"
	}
	return s.runIP(command)
}

// powerOff removes the link and then kills all processes, so that, as on a real host, no queued packet is sent
// afterwards.
func (s *namespace) powerOff() error {
	var err error
	if s.lined {
		s.cable.close()
		s.cable = nil
	} else {
		err = s.network.hub.runIP("link del " + s.port)
	}
	s.kill()
	return err
}

// powerOn recreates the namespace with the same address.
func (s *namespace) powerOn() error {
	s.former = append(s.former, s.file.Load())
	if err := runIP("netns del " + s.name); err != nil {
		return err
	}
	if err := s.createNetns(); err != nil {
		return err
	}
	return s.connectToSwitch()
}

// subnet contains all addresses of the fleet.
const subnet = "10.77.0.0/16"

func (s *namespace) runIP(commands ...string) error {
	for _, c := range commands {
		if err := runIP("-n " + s.name + " " + c); err != nil {
			return err
		}
	}
	return nil
}

func runIP(command string) error { return run("ip", strings.Fields(command)...) }

// runInside calls do on a thread that is in the namespace. Sockets opened there stay there, and processes started there
// live there.
func (s *namespace) runInside(do func() error) error {
	if s == nil {
		return do()
	}
	result := make(chan error, 1)
	go func() {
		// Never unlocked: the thread exits with this goroutine, so no other goroutine runs in the namespace.
		runtime.LockOSThread()
		if err := s.enter(); err != nil {
			result <- fmt.Errorf("enter network namespace %s: %w", s.name, err)
			return
		}
		result <- do()
	}()
	return <-result
}

// enter moves the calling thread into the namespace.
func (s *namespace) enter() error {
	return errors.Join(withDescriptor(s.file.Load(), enterNetns), s.root.enter())
}

// withDescriptor keeps a file open during a call, because a stopped client may still dial while the fleet closes.
func withDescriptor(file *os.File, call func(fd int) error) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	err = raw.Control(func(fd uintptr) { result = call(int(fd)) })
	return errors.Join(err, result)
}

// dial connects from inside the namespace.
func (s *namespace) dial(ctx context.Context, network, address string) (net.Conn, error) {
	var c net.Conn
	err := s.runInside(func() error {
		var d net.Dialer
		var err error
		c, err = d.DialContext(ctx, network, address)
		return err
	})
	return c, err
}

// listPIDs returns all processes that live in the namespace.
func (s *namespace) listPIDs() []int {
	own, err := s.file.Load().Stat()
	if err != nil {
		return nil
	}
	return findProcesses(func(pid string) bool {
		there, err := os.Stat(filepath.Join("/proc", pid, "ns", "net"))
		return err == nil && os.SameFile(own, there)
	})
}

// kill kills every process in the namespace, including those forked in the meantime.
func (s *namespace) kill() {
	killAll(s.listPIDs)
}

// close kills every process in every namespace and removes all.
func (n *network) close() {
	if n == nil {
		return
	}
	for _, s := range n.wired {
		s.cable.close()
		if file := s.file.Load(); file != nil {
			s.kill()
			_ = file.Close()
		}
		s.root.close()
		for _, file := range s.former {
			_ = file.Close()
		}
		_ = runIP("netns del " + s.name)
	}
	n.wired = nil
}

// removeLeftovers removes the namespaces of programs that died without removing them, and the processes in them.
func removeLeftovers() error {
	entries, err := os.ReadDir("/run/netns")
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("look for namespaces of dead fleets: %w", err)
	}
	for _, e := range entries {
		if !isLeftover(e.Name(), namespacePrefix) {
			continue
		}
		s := &namespace{name: e.Name()}
		if file, err := os.Open(filepath.Join("/run/netns", e.Name())); err == nil {
			s.file.Store(file)
			s.kill()
			_ = file.Close()
		}
		if err := runIP("netns del " + e.Name()); err != nil {
			return fmt.Errorf("clean up after a dead fleet: %w", err)
		}
	}
	return errors.Join(removeLeftCgroups(), removeLeftDisks())
}

// isLeftover reports whether a name begins with the prefix and the PID of a process that has ended.
func isLeftover(name, prefix string) bool {
	rest, ours := strings.CutPrefix(name, prefix)
	owner, _, named := strings.Cut(rest, "-")
	pid, err := strconv.Atoi(owner)
	return ours && named && err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
}

// dialTimeout bounds a connection attempt. On a dead link the kernel would retry for minutes.
const dialTimeout = time.Second
