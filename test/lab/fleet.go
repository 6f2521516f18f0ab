// Package lab runs a whole system of real processes: three witness nodes and, for each pair, two hosts with an
// agent and a database each, or more. [StartLab] starts what a [Spec] describes. Faults are real signals to real
// processes, and an exit or a panic that no fault explains fails the run.
//
// A "host" is a directory, a set of ports and the processes that work in that directory. Optionally it is also a
// network namespace, with its own address and link and a supervisor for its agent. All files are below one
// temporary directory; Close kills every process that was started there and removes it.
package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// Options configures a fleet.
type Options struct {
	Engine string // demo, postgres, mariadb, sqlserver-mirroring or sqlserver-ag; the last two drive a fake
	Pairs  []string
	// Made holds the setup of pairs by name; other pairs get the zero value.
	Made  map[string]Setup
	Nodes int
	// NodeSites holds each node's place.site; nil: they have none.
	NodeSites []string
	// RaftProfile is the nodes' raft.profile; empty: local.
	RaftProfile string
	Log         io.Writer // progress messages
	Keep        bool      // keep the directory, to inspect logs
	Verbose     bool      // debug logs of nodes and agents

	// Programs is a directory with witnessd, witness-agent, witnessctl and demodb to run, instead of those of this
	// module. Its default is $WITNESS_TEST_PROGRAMS, unless the fleet needs a special build.
	Programs string
	// Namespaces gives every node and every host a network of its own, and every agent a supervisor. It needs root.
	Namespaces bool
	// Routed puts a router between all machines, as in a cloud, where no address can move. It needs namespaces.
	Routed bool
	// Gates gives every host a gate; it needs namespaces. With sqlserver-mirroring the gate is exclusive and is the
	// fence, as on Windows.
	Gates bool
	// Address gives the only pair a virtual address; it needs namespaces, and engine postgres or
	// mariadb.
	Address bool
	// Bouncer puts a PgBouncer in front of the pair's virtual address, which it needs.
	Bouncer bool
	// Lines enables SetLine on all hosts and nodes; it needs namespaces.
	Lines bool
	// Clocks enables StepClock on all hosts and nodes. It needs a special build, so it excludes Programs and
	// SQL Server.
	Clocks bool
	// Surroundings enables [Fleet.Surroundings]; it needs namespaces. Nodes and agents then know each other by name.
	Surroundings bool
	// DiskMB gives every host's database a disk of its own of that many million bytes, which can be filled or made
	// read-only. 0: the disk is the fleet's. It needs root, and engine postgres or mariadb.
	DiskMB int
	// WalMB puts the WAL of each newly initialized PostgreSQL database on a separate disk of this size. 0: no
	// separate disk.
	WalMB int
	// StateOnDisk puts the agent's state directory on the database's disk too.
	StateOnDisk bool
	// RunInMemory puts each agent's run_dir on a tmpfs, as /run is. It needs root, and hosts without a Site.
	RunInMemory bool
	// MachineDisks gives every host and node a file system for all its files. A power cut then drops what was not
	// synced, a host boots with a new boot ID, and it can be reverted to a snapshot. It needs namespaces, and excludes
	// Clocks, RunInMemory and all other disks.
	MachineDisks bool
	// EmulatedDisks enables SetDiskSpeed on all hosts. It needs namespaces and FUSE, and excludes all other disks.
	EmulatedDisks bool
	// Cgroups keeps a busy host from starving others, and enables SetCPUQuota. It needs namespaces.
	Cgroups bool
}

func (o Options) sqlServer() bool { return strings.HasPrefix(o.Engine, "sqlserver") }

// exclusiveGates reports whether the hosts are laid out as on Windows: the server on the loopback, behind its gate.
func (o Options) exclusiveGates() bool { return o.Gates && o.Engine == "sqlserver-mirroring" }

// defaultPort returns the engine's standard port.
func (o Options) defaultPort() string {
	switch {
	case o.sqlServer():
		return "1433"
	case o.Engine == "mariadb":
		return "3306"
	default:
		return "5432"
	}
}

// Fleet is a running system.
type Fleet struct {
	opts  Options
	dir   string
	bin   string
	Nodes []*Node
	Pairs []*Pair
	hosts []*Host // all, in a pair or not

	network      *network     // nil: everything is on loopback
	outside      *namespace   // namespace of outside clients; nil: loopback
	names        *nameServers // nil: machines have only addresses
	certs        *certificates
	clockLibrary string // to be loaded before PostgreSQL, if clocks step
	diskServer   string // the program behind emulated disks

	version  string   // of the database
	releases sync.Map // the arguments of SetPrograms
	crashes  crashLog

	adding sync.Mutex // of hosts and pairs

	aside  sync.Mutex
	others []*process // other processes to kill with the fleet
}

// Pair is one pair of hosts.
type Pair struct {
	Name  string
	Hosts [2]*Host
	// Scale is pgbench's scale factor, for the first call of Pgbench. 0: 10.
	Scale int
	// Sparse fills only a tenth of each of its pages, which creates a large database in a fraction of the time.
	Sparse bool

	rows     atomic.Int64 // numbers every write ever tried on the pair
	replicas *[]*Host     // a pointer keeps Pair comparable, as it was released
	benching sync.Mutex
	benched  bool // pgbench's tables exist
}

// Replicas returns the hosts that began as replicas. Any host may have any role later.
func (p *Pair) Replicas() []*Host {
	if p.replicas == nil {
		return nil
	}
	return *p.replicas
}

// AllHosts returns Hosts and Replicas.
func (p *Pair) AllHosts() []*Host { return slices.Concat(p.Hosts[:], p.Replicas()) }

// Start builds the programs and brings the whole system up until every pair exists. It does not wait for the
// pairs to be armed.
func Start(ctx context.Context, opts Options) (*Fleet, error) {
	return startFleet(ctx, Spec{Options: opts})
}

func startFleet(ctx context.Context, spec Spec) (*Fleet, error) {
	opts := spec.Options
	if opts.Nodes == 0 {
		opts.Nodes = 3
	}
	if opts.NodeSites != nil && len(opts.NodeSites) < opts.Nodes {
		return nil, errors.New("Options.NodeSites needs a site for every node")
	}
	if opts.Log == nil {
		opts.Log = io.Discard
	}
	dir, err := os.MkdirTemp("", "witness")
	if err != nil {
		return nil, fmt.Errorf("create fleet directory: %w", err)
	}
	// PostgreSQL runs as another user and must be able to reach its directory below.
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, err
	}
	f := &Fleet{opts: opts, dir: dir, bin: opts.Programs, version: spec.Version}
	for name, programs := range spec.Releases {
		f.SetPrograms(name, programs)
	}
	if err := f.start(ctx); err != nil {
		return nil, errors.Join(err, f.Finish())
	}
	return f, nil
}

func (f *Fleet) start(ctx context.Context) error {
	if err := errors.Join(f.buildPrograms(ctx), f.buildDiskServer(ctx)); err != nil {
		return err
	}
	if err := f.linkPrograms(); err != nil {
		return err
	}
	if err := f.createNetwork(); err != nil {
		return err
	}
	var err error
	if f.certs, err = newCertificates(filepath.Join(f.dir, "tls"), f.opts.Surroundings); err != nil {
		return fmt.Errorf("create the fleet's certificates: %w", err)
	}
	if err := f.startNodes(); err != nil {
		return err
	}
	for _, name := range f.opts.Pairs {
		if _, err := f.AddPair(ctx, name, f.opts.Made[name]); err != nil {
			return err
		}
	}
	return nil
}

// createNetwork creates the network.
func (f *Fleet) createNetwork() error {
	if !f.opts.Namespaces {
		if f.opts.Lines || f.opts.Routed || f.opts.Surroundings {
			return errors.New("Options.Lines, Options.Routed and Options.Surroundings require Options.Namespaces")
		}
		return nil
	}
	var err error
	if f.opts.Lines {
		if err = requireTun(); err != nil {
			return err
		}
	}
	if f.network, err = newNetwork(filepath.Base(f.dir)); err != nil {
		return err
	}
	f.network.routed = f.opts.Routed
	if f.outside, err = f.network.addMachine("outside"); err != nil {
		return err
	}
	if f.opts.Bouncer {
		if err := f.startBouncer(); err != nil {
			return err
		}
	}
	if f.opts.Surroundings {
		if err := f.startNameServers(); err != nil {
			return err
		}
	}
	// Clients keep a plain veth; only the links of hosts and nodes are degraded.
	f.network.lines = f.opts.Lines
	return nil
}

// Dir returns the fleet's root directory.
func (f *Fleet) Dir() string { return f.dir }

func (f *Fleet) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(f.opts.Log, format+"\n", args...)
}

func (f *Fleet) startNodes() error {
	for i := range f.opts.Nodes {
		id := fmt.Sprintf("w%d", i+1)
		dir := filepath.Join(f.dir, id)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		n := &Node{ID: id, dir: dir, config: filepath.Join(dir, "witnessd.yaml"), fleet: f}
		if err := n.assignAddresses(); err != nil {
			return err
		}
		if f.opts.Clocks {
			var err error
			if n.clock, err = newClock(filepath.Join(dir, "clock")); err != nil {
				return err
			}
		}
		f.Nodes = append(f.Nodes, n)
		var err error
		if n.system, err = f.newMachineDisk(dir); err != nil {
			return err
		}
		if n.around, err = f.newSurroundings(identity.Node, id, n.space, n.HTTP, n.clock); err != nil {
			return err
		}
	}
	for _, n := range f.Nodes {
		config, err := f.nodeConfig(n)
		if err != nil {
			return err
		}
		if err := errors.Join(os.WriteFile(n.config, []byte(config), 0o600), n.system.sync()); err != nil {
			return err
		}
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

// AddPair creates two hosts and registers them as a pair. The database is initialized on the first. It is safe
// for concurrent use.
func (f *Fleet) AddPair(ctx context.Context, name string, made Setup) (*Pair, error) {
	p := &Pair{Name: name}
	if err := f.addHosts(p, Spec{Setup: made, Hosts: []HostSpec{{Name: name + "-a"}, {Name: name + "-b"}}}); err != nil {
		return nil, err
	}
	if err := f.startPair(ctx, p); err != nil {
		return nil, err
	}
	return p, nil
}

// startPair creates the database, starts all agents and registers the pair.
func (f *Fleet) startPair(ctx context.Context, p *Pair) error {
	if err := f.makeDatabases(ctx, p); err != nil {
		return errors.Join(err, f.Retire(p))
	}
	for _, h := range p.AllHosts() {
		if err := h.Start(); err != nil {
			return err
		}
	}
	a, b := p.Hosts[0].Name, p.Hosts[1].Name
	return testenv.Poll(ctx, 30*time.Second, func() error { // The witness may be electing its first leader.
		return f.Command(ctx, "pair", "create", p.Name, "--host", a+"=db", "--host", b+"=db", "--primary", a)
	})
}

// addHosts creates a pair's hosts and adds the pair to the fleet.
func (f *Fleet) addHosts(p *Pair, spec Spec) error {
	f.adding.Lock()
	defer f.adding.Unlock()
	var hosts []*Host
	for _, one := range spec.Hosts {
		made := spec.Setup
		made.Site, made.OwnDisk = cmp.Or(one.Site, made.Site), cmp.Or(one.OwnDisk, made.OwnDisk)
		h, err := f.newHost(one.Name, made)
		if err != nil {
			return err
		}
		if spec.Packaged {
			h.Supervision = Supervision{Watchdog: unitWatchdog, AtEnd: AtEnd()}
		}
		hosts = append(hosts, h)
	}
	if p.Hosts = [2]*Host(hosts); len(hosts) > 2 {
		p.replicas = new(hosts[2:])
	}
	f.Pairs = append(f.Pairs, p)
	if spec.Setup.TwoAddresses {
		if err := writeHostsFiles(hosts); err != nil {
			return err
		}
	}
	if spec.Setup.Archive {
		return p.makeArchive()
	}
	return nil
}

// Retire kills a pair's hosts and deletes their files.
func (f *Fleet) Retire(p *Pair) error {
	var errs []error
	for _, h := range p.AllHosts() {
		h.Kill()
		f.crashes.scanLogs()
		if !f.opts.Keep {
			errs = append(errs, h.closeDisks(), os.RemoveAll(h.dir))
		}
	}
	return errors.Join(errs...)
}

func (f *Fleet) makeDatabases(ctx context.Context, p *Pair) error {
	a, b := p.Hosts[0], p.Hosts[1]
	if k, ok := a.engine.(pairingKit); ok {
		f.logf("preparing pair %s: setting up replication from %s to %s", p.Name, a.Name, b.Name)
		return k.pairWith(ctx, b.engine)
	}
	f.logf("preparing pair %s: initializing %s; %s starts empty", p.Name, a.Name, b.Name)
	if err := a.Initialize(ctx); err != nil {
		return err
	}
	if a.Made.Outside {
		if err := a.engine.(*postgresKit).moveOutside(p.AllHosts()); err != nil {
			return fmt.Errorf("configuration of pair %s: %w", p.Name, err)
		}
	}
	if k, ok := a.engine.(*postgresKit); ok && a.Made.OwnDisk == WALDir {
		if err := k.separateWAL(b.engine.(*postgresKit)); err != nil {
			return fmt.Errorf("move the WAL of pair %s: %w", p.Name, err)
		}
	}
	for i, h := range p.Hosts {
		if lines := h.Made.Lines[i]; len(lines) > 0 {
			if err := appendLines(h.MainConfigFile(), lines); err != nil {
				return fmt.Errorf("configure %s: %w", h.Name, err)
			}
		}
	}
	if a.Made.Running {
		return a.StartServer(ctx)
	}
	return nil
}

// Endpoints returns the nodes' API addresses.
func (f *Fleet) Endpoints() []string {
	var list []string
	for _, n := range f.Nodes {
		list = append(list, n.API)
	}
	return list
}

// Ctl runs witnessctl as a user would and returns what it printed.
func (f *Fleet) Ctl(ctx context.Context, args ...string) (string, error) {
	args = append([]string{"--endpoint", strings.Join(f.Endpoints(), ",")}, args...)
	cmd := exec.CommandContext(ctx, f.Program("witnessctl", "witnessctl"), args...)
	cmd.Env = append(os.Environ(), "WITNESS_TLS="+f.certs.userDir())
	var out []byte
	err := f.outside.runInside(func() error {
		var err error
		out, err = cmd.CombinedOutput()
		return err
	})
	f.ScanOutput("witnessctl", out)
	return string(out), err
}

// Command runs witnessctl. An error includes what it printed.
func (f *Fleet) Command(ctx context.Context, args ...string) error {
	out, err := f.Ctl(ctx, args...)
	return testenv.Want(err == nil, "witnessctl %s: %w\n%s", strings.Join(args, " "), err, out)
}

// Host returns the host with that name, or nil.
func (f *Fleet) Host(name string) *Host {
	f.adding.Lock()
	defer f.adding.Unlock()
	for _, h := range f.hosts {
		if h.Name == name {
			return h
		}
	}
	return nil
}

// Close is Finish for callers that cannot report an error. In this module's suites it panics instead, so that no crash
// goes unnoticed. Other modules get only a log message, because they may end programs without declaring it.
func (f *Fleet) Close() {
	switch err := f.Finish(); {
	case err == nil:
	case need.IsOtherModule():
		f.logf("%v", err)
	default:
		panic(fmt.Sprintf("a program of the fleet has crashed (Fleet.ExpectExit declares an intended exit):\n%v", err))
	}
}

// Finish kills every process of the fleet and removes its directory. It returns the crashes that neither
// [Clients.Check] nor TakeCrashes has reported.
func (f *Fleet) Finish() error {
	for _, h := range f.hosts {
		h.Kill()
		h.around.close()
	}
	for _, n := range f.Nodes {
		n.Kill()
		n.around.close()
		if err := n.system.detach(); err != nil {
			f.logf("disk of %s: %v", n.ID, err)
		}
	}
	f.aside.Lock()
	for _, p := range f.others {
		p.kill()
	}
	f.aside.Unlock()
	killBelow(f.dir)
	f.names.close()
	f.network.close()
	for _, h := range f.hosts {
		if err := errors.Join(h.cpu.close(), h.closeDisks()); err != nil {
			f.logf("cgroups and disks of %s: %v", h.Name, err)
		}
	}
	crashes := f.TakeCrashes(nil)
	if f.opts.Keep {
		f.logf("logs and data are left in %s", f.dir)
	} else { // Killed processes may still have files open.
		_ = testenv.Poll(context.Background(), time.Second, func() error { return os.RemoveAll(f.dir) })
	}
	return crashes
}
