package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/testenv"
)

// Host is one agent and its database.
type Host struct {
	Name     string
	Database string // host:port for clients
	Link     string
	HTTP     string
	Gate     string // host:port of the gate, if the fleet has gates

	// Made is how its database was set up.
	Made Setup
	// FenceLevel is the agent's fence.level. It takes effect at the next Configure.
	FenceLevel string
	// Supervision takes effect at the agent's next start; it needs namespaces.
	Supervision Supervision
	// WithoutNetAdmin drops CAP_NET_ADMIN at the agent's next start.
	WithoutNetAdmin bool

	dir        string
	config     string
	engine     engineKit
	space      *namespace
	process    *process      // on the machine's own network
	supervisor *supervisor   // in a namespace
	poweredOff bool          // from Kill to Start
	useCache   bool          // its next database may be a copy of a cached one
	rebooted   bool          // it has a boot ID of its own
	clock      *steppedClock // nil: the machine's
	disk, wal  *disk         // for data and WAL; nil: the fleet's
	system     *machineDisk  // for all its files; nil: the fleet's
	cpu        *hostCPU      // nil: the fleet's
	around     *Surroundings // nil: the machine's
	cutErr     error         // of the last power cut
	fleet      *Fleet
}

// NewHost creates a host's directory, addresses and configuration. Nothing runs yet, and its database is empty.
func (f *Fleet) NewHost(name string) (*Host, error) {
	f.adding.Lock()
	defer f.adding.Unlock()
	return f.newHost(name, Setup{})
}

func (f *Fleet) newHost(name string, made Setup) (*Host, error) {
	dir := filepath.Join(f.dir, name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	h := &Host{
		Name: name, dir: dir, config: filepath.Join(dir, "witness-agent.yaml"), fleet: f, FenceLevel: "auto", Made: made,
	}
	if f.opts.exclusiveGates() {
		h.FenceLevel = "gate"
	}
	if err := h.assignAddresses(); err != nil {
		return nil, err
	}
	f.hosts = append(f.hosts, h)
	if err := errors.Join(h.addCgroups(), h.addDisks()); err != nil {
		return nil, err
	}
	if err := h.makeSeparateDirs(); err != nil {
		return nil, err
	}
	var err error
	if f.opts.Clocks {
		if h.clock, err = newClock(filepath.Join(dir, "clock")); err != nil {
			return nil, err
		}
	}
	if h.around, err = f.newSurroundings(identity.Host, name, h.space, h.HTTP, h.clock); err != nil {
		return nil, err
	}
	if h.engine, err = newKit(f.opts.Engine, h); err != nil {
		return nil, err
	}
	return h, h.Configure(name)
}

// assignAddresses picks free ports, or the standard ports in a namespace.
func (h *Host) assignAddresses() error {
	if h.fleet.network == nil {
		free, err := testenv.FreeAddresses(3)
		if err != nil {
			return err
		}
		h.Database, h.Link, h.HTTP = free[0], free[1], free[2]
		return nil
	}
	var err error
	if h.space, err = h.fleet.network.addMachine(h.Name); err != nil {
		return err
	}
	at := func(port string) string { return net.JoinHostPort(h.space.address.String(), port) }
	h.Database, h.Link, h.HTTP = at(h.fleet.opts.defaultPort()), at("7412"), at("7413")
	if h.fleet.opts.Gates {
		h.Gate = at("6432")
	}
	return nil
}

// databasePort returns the port of the host's database.
func (h *Host) databasePort() string {
	_, port, _ := net.SplitHostPort(h.Database)
	return port
}

// Configure writes the agent's configuration with the given host name. Tests may pass a wrong name on purpose.
func (h *Host) Configure(name string) error {
	config, err := h.fleet.agentConfig(h, name)
	if err != nil {
		return err
	}
	return os.WriteFile(h.config, []byte(config), 0o600)
}

// AddInstanceKeys appends YAML to the agent's instance, from its next start until the next Configure.
func (h *Host) AddInstanceKeys(keys string) error { return appendLines(h.config, []string{keys}) }

// Initialize creates a new database on the host.
func (h *Host) Initialize(ctx context.Context) error {
	if err := h.engine.initDatabase(ctx); err != nil {
		return fmt.Errorf("initialize database of %s: %w", h.Name, err)
	}
	return nil
}

// agentProgram returns witness-agent on this host.
func (h *Host) agentProgram(args ...string) program {
	p := program{
		space: h.space, log: filepath.Join(h.dir, "log"), path: h.fleet.Program(h.Name, "witness-agent"), args: args,
		env: h.clock.env(),
	}
	if h.Made.Separate {
		p.env = append(p.env, "TMPDIR="+h.Path(TempDir), "WITNESS_FAULTS="+h.FaultsDir())
	}
	if h.WithoutNetAdmin {
		p.before = []string{"setpriv", "--bounding-set", "-net_admin", "--inh-caps", "-net_admin"}
	}
	if h.Made.TwoAddresses {
		p.before = append(withOwnFile(h.hostsFile(), "/etc/hosts"), p.before...)
	}
	if h.rebooted && h.space != nil {
		p.before = append(withOwnFile(h.bootIDFile(), "/proc/sys/kernel/random/boot_id"), p.before...)
	}
	p.before = append(h.cpu.wrapper(agentGroup), p.before...)
	return h.around.surround(p)
}

// Start starts the host's agent, which starts the database.
func (h *Host) Start() error {
	if h.system != nil {
		if err := errors.Join(h.cutErr, h.system.sync()); err != nil {
			return fmt.Errorf("disk of %s: %w", h.Name, err)
		}
	}
	if h.poweredOff && (h.Made.Site != "" || h.system != nil) {
		if err := h.beginBoot(); err != nil {
			return fmt.Errorf("boot %s: %w", h.Name, err)
		}
	}
	if h.space != nil {
		if h.poweredOff {
			if err := h.space.powerOn(); err != nil {
				return fmt.Errorf("power for %s: %w", h.Name, err)
			}
			h.poweredOff = false
		}
		// Like a machine or a container, the host has a process as old as its boot. An upgraded agent dates files by it.
		_, err := startProcess(program{space: h.space, log: os.DevNull, path: "sleep", args: []string{"infinity"}})
		if err != nil {
			return fmt.Errorf("boot %s: %w", h.Name, err)
		}
		h.supervisor, err = startSupervisor(h)
		return err
	}
	p, err := h.fleet.startService(h.Name, h.agentProgram("run", "--config", h.config), h.hasStateDiskFailed)
	if err != nil {
		return fmt.Errorf("start agent of %s: %w", h.Name, err)
	}
	h.process, h.poweredOff = p, false
	return nil
}

// Kill kills every process of the host with SIGKILL, as a power cut would. With [Options.MachineDisks] the host also
// loses what it has not synced.
func (h *Host) Kill() {
	if h.space != nil {
		h.powerCut()
		return
	}
	h.poweredOff = true
	h.process.signal(syscall.SIGKILL)
	killBelow(h.dir)
	h.process.kill()
	killBelow(h.dir)
}

// ShutDown turns the host off in an orderly way: its agent hands over and stops the database, and its disk is synced.
// If ctx is done first, the power is cut.
func (h *Host) ShutDown(ctx context.Context) error {
	defer h.Kill()
	ended := h.agentProcess().done
	if h.supervisor != nil {
		h.supervisor.updateState(func(s *supervisor) { s.off = true })
		ended = h.supervisor.ended
	}
	h.agentProcess().signal(syscall.SIGUSR1)
	select {
	case <-ended:
		return h.system.sync()
	case <-ctx.Done():
		return fmt.Errorf("shut down %s: %w", h.Name, ctx.Err())
	}
}

// Clone returns a machine whose agent has this host's name, certificate, agent ID and epoch file, but a new database.
// Nothing runs there yet.
func (h *Host) Clone(ctx context.Context, name string) (*Host, error) {
	c, err := h.fleet.NewHost(name)
	if err != nil {
		return nil, err
	}
	return c, errors.Join(c.Configure(h.Name), c.Initialize(ctx), os.MkdirAll(c.stateDir(), 0o700),
		run("cp", "-p", h.stateDir()+"/agent-id", h.stateDir()+"/db.epoch", c.stateDir()))
}

// IsOff reports whether the host is between Kill and Start.
func (h *Host) IsOff() bool { return h.poweredOff }

// powerCut discards all of the host's state except its disk.
func (h *Host) powerCut() {
	if h.poweredOff {
		return
	}
	h.poweredOff = true
	defer h.disk.liftLimits()()
	if h.supervisor != nil {
		h.supervisor.updateState(func(s *supervisor) { s.off, s.skipStopPost = true, true })
	}
	h.cutErr = h.system.cutPower(h.space, func() error {
		err := h.space.powerOff()
		if h.supervisor != nil {
			<-h.supervisor.ended
		}
		return err
	})
	if h.cutErr != nil {
		h.fleet.logf("power cut of %s: %v", h.Name, h.cutErr)
	}
}

// FlushFilter empties the packet filter of the host's kernel, as a boot does.
func (h *Host) FlushFilter() error {
	err := h.space.flushFilter()
	return testenv.Want(err == nil, "flush packet filter of %s: %w", h.Name, err)
}

// agentProcess returns the agent's process.
func (h *Host) agentProcess() *process {
	if h.supervisor != nil {
		return h.supervisor.currentAgent()
	}
	return h.process
}

// RestartAgent stops the agent cleanly and has its supervisor start it at once, as `systemctl restart` does.
func (h *Host) RestartAgent() {
	before := h.agentProcess()
	h.supervisor.updateState(func(s *supervisor) { s.atOnce = true })
	before.signal(syscall.SIGTERM)
	before.wait()
}

// KillAgent kills only the agent with SIGKILL. Its supervisor, if it has one, starts it again.
func (h *Host) KillAgent() { h.agentProcess().kill() }

// KeepDown keeps the supervisor from restarting the agent, until LetStart.
func (h *Host) KeepDown() { h.supervisor.updateState(func(s *supervisor) { s.held = true }) }

// LetStart undoes KeepDown.
func (h *Host) LetStart() { h.supervisor.updateState(func(s *supervisor) { s.held = false }) }

// Starts returns how often the supervisor started the agent and how often it killed a hung one.
func (h *Host) Starts() (started, hung int) {
	h.supervisor.updateState(func(s *supervisor) { started, hung = s.started, s.hung })
	return started, hung
}

// KillDatabase kills the database's main process with SIGKILL and leaves the agent alone.
func (h *Host) KillDatabase() error { return h.signalMain(syscall.SIGKILL) }

// signalMain signals the database's main process; a missing process is not an error.
func (h *Host) signalMain(s syscall.Signal) error {
	pid, err := h.engine.serverPID()
	if err != nil {
		return fmt.Errorf("find database of %s: %w", h.Name, err)
	}
	if err := syscall.Kill(pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("send %v to database of %s: %w", s, h.Name, err)
	}
	return nil
}

// FreezeAgent stops the agent with SIGSTOP.
func (h *Host) FreezeAgent() { h.agentProcess().signal(syscall.SIGSTOP) }

// ThawAgent resumes a stopped agent.
func (h *Host) ThawAgent() { h.agentProcess().signal(syscall.SIGCONT) }

// FreezeDatabase stops every process of the database with SIGSTOP.
func (h *Host) FreezeDatabase() { freezeAll(h.databasePids) }

// ThawDatabase resumes a stopped database.
func (h *Host) ThawDatabase() { signalAll(h.databasePids(), syscall.SIGCONT) }

// StopDatabaseMain sends SIGSTOP to the database's main process only: open sessions continue, and new ones hang.
func (h *Host) StopDatabaseMain() error { return h.signalMain(syscall.SIGSTOP) }

// ThawDatabaseMain resumes a stopped main process.
func (h *Host) ThawDatabaseMain() error { return h.signalMain(syscall.SIGCONT) }

// Freeze stops every process of the host with SIGSTOP.
func (h *Host) Freeze() { freezeAll(h.listPIDs) }

// Thaw resumes all processes of the host. The database goes first, so that it can answer clients before the agent
// reacts.
func (h *Host) Thaw() {
	h.ThawDatabase()
	signalAll(h.listPIDs(), syscall.SIGCONT)
}

// freezeAll scans several times because a process may fork during a scan.
func freezeAll(find func() []int) {
	for range 3 {
		signalAll(find(), syscall.SIGSTOP)
	}
}

func signalAll(pids []int, s syscall.Signal) {
	for _, pid := range pids {
		_ = syscall.Kill(pid, s)
	}
}

// databasePids returns the database's processes: all that run the same program as its main process.
func (h *Host) databasePids() []int {
	pid, err := h.engine.serverPID()
	if err != nil {
		return nil
	}
	program := executableOf(pid)
	return slices.DeleteFunc(h.listPIDs(), func(other int) bool { return program == "" || executableOf(other) != program })
}

// listPIDs returns all processes of the host.
func (h *Host) listPIDs() []int {
	if h.space == nil {
		return processesBelow(h.dir)
	}
	return h.space.listPIDs()
}

// Logs returns the end of a host's agent log.
func (h *Host) Logs(lines int) string { return tailFile(filepath.Join(h.dir, "log"), lines) }

// LogTime returns when the agent first logged a line containing all words after since.
func (h *Host) LogTime(since time.Time, words ...string) (time.Time, bool) {
	return logTime(filepath.Join(h.dir, "log"), since, words)
}
