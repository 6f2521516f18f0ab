package doctor

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

func (r *report) onWindows() bool { return r.host.kernel == "" }

func (r *report) shellSteps(commands ...string) []recipe.Step {
	return recipe.Shell("this host", r.onWindows(), commands...)
}

func chmodCommand(path string) string { return "chmod 600 " + proc.ShellQuote(path) }

func (r *report) judgeHost() {
	if r.host.passwordFileOpen {
		r.weak("password file", r.shellSteps(chmodCommand(r.config.PasswordFile)), "other users have access to %s",
			r.config.PasswordFile)
	}
	if r.config.TrustServerCertificate || r.config.Partner.TrustServerCertificate ||
		r.config.ConfigurationReplicaTLS.TrustServerCertificate {
		r.weak("TLS", recipe.Note("install certificates, and set certificate or fingerprints in its place"),
			"trust_server_certificate is set: anyone who intercepts a connection to another host gets the password")
	}
	if r.mode == sqlserver.ModeRescue {
		return // The agent neither starts nor fences the instance.
	}
	r.judgeService()
	r.judgeListen()
	r.judgeListeners()
	if r.onWindows() {
		r.judgeGate()
	} else {
		r.judgeKernel()
	}
}

// startFix returns the remedy for an instance that does not answer.
func (r *report) startFix() []recipe.Step {
	s := r.config.Service
	const inPair = "in a pair, start the agent, which starts SQL Server when that is safe"
	switch {
	case r.host.service.running || r.host.service.err != nil || r.mode == sqlserver.ModeRescue:
		return recipe.Note("check that the instance runs, has TCP enabled, and listens on the port of listen or connect")
	case s.WindowsService != "":
		return append(recipe.Note(inPair+"; otherwise:"),
			r.shellSteps("Start-Service "+service.PowerShellQuote(s.WindowsService))...)
	case s.Unit != "":
		return append(recipe.Note(inPair+"; otherwise:"), r.shellSteps("systemctl start "+proc.ShellQuote(s.Unit))...)
	}
	return recipe.Note(inPair + "; otherwise run service.command")
}

func (r *report) judgeService() {
	const name = "service"
	s := r.host.service
	fix := recipe.Note("correct service in the configuration, and run doctor as root or as an administrator")
	switch {
	case s.err != nil:
		r.bad(name, fix, "the agent could not stop this instance: %v", s.err)
		return
	case s.running:
		r.good(name, "SQL Server runs as process %d", s.pid)
	case r.local.isReachable():
		r.bad(name, fix, "the configured service is stopped, yet SQL Server answers: a fence would miss the instance")
	default:
		r.bad(name, r.startFix(), "SQL Server is stopped")
	}
	starters := s.starters
	if r.mode == sqlserver.ModeAvailability {
		starters = service.Advisory(starters)
	}
	for _, w := range starters {
		r.warning("service start", w, func(command string) []recipe.Step {
			// These commands are for the host's usual command prompt, which on Windows need not be PowerShell.
			return recipe.Note("on this host: " + command)
		})
	}
	if len(starters) == 0 {
		r.good("service start", "only the agent starts SQL Server, and no other cluster manager was found")
	}
}

func (r *report) listenPort() int {
	_, text, _ := net.SplitHostPort(r.config.Listen) // the configuration was validated
	port, _ := strconv.Atoi(text)
	return port
}

// judgeListen checks that listen names the port on which the instance accepts clients, now and after its next
// start.
func (r *report) judgeListen() {
	const name = "listen port"
	port := r.listenPort()
	i := r.host.installed
	stored := port
	var fix []recipe.Step
	if i != nil {
		_, stored = i.Listen()
		fix = r.shellSteps(i.PortCommands(port)...)
		if r.exclusiveGate && r.onWindows() {
			fix = r.shellSteps(i.LoopbackCommands(port)...)
		}
	}
	switch {
	case r.host.installedErr != nil:
		r.bad(name, recipe.Note("fix that, and run doctor again"), "not checked: %v", r.host.installedErr)
	case stored == 0:
		r.bad(name, fix, "SQL Server has TCP disabled, or chooses a new port at each start")
	case stored != port:
		r.bad(name, append(recipe.Note("correct listen, or:"), fix...), "SQL Server is set to port %d, and listen has %d",
			stored, port)
	case r.listenErr != nil:
		r.bad(name, recipe.Note("set listen to the address on which the instance accepts clients"),
			"the fence guards %s, which does not lead to the instance: %v", r.config.Listen, r.listenErr)
	case !r.local.isReachable():
		r.weak(name, recipe.Note("fix the login first"), "not checked: the agent cannot log in")
	default:
		r.good(name, "the instance answers on port %d", port)
	}
}

// judgeGate checks the only fence of a Windows host that holds when the agent is gone.
func (r *report) judgeGate() {
	const name = "exclusive gate"
	port := r.listenPort()
	i := r.host.installed
	var loopback []recipe.Step
	if i != nil && !i.LoopbackOnly() {
		loopback = r.shellSteps(i.LoopbackCommands(port)...)
	}
	host, _, _ := net.SplitHostPort(r.config.Listen)
	ip, err := netip.ParseAddr(host)
	configure := recipe.Note(fmt.Sprintf("set listen: 127.0.0.1:%d, gate.listen and advertise to this host's address, "+
		"and gate.exclusive: true", port))
	switch {
	case !r.exclusiveGate && r.mode == sqlserver.ModeMirroring:
		r.bad(name, slices.Concat(configure, loopback), "there is none: a former principal that is started again accepts "+
			"writes until it reaches its partner")
	case !r.exclusiveGate:
		r.weak(name, slices.Concat(configure, loopback), "there is none: if the agent is gone, only the watchdog process "+
			"and the group's write lease stop this instance")
	case i == nil:
		r.weak(name, recipe.Note("check in SQL Server Configuration Manager that only 127.0.0.1 is enabled"),
			"not checked: the registry lists no instance with the service %s", r.config.Service.WindowsService)
	case !i.LoopbackOnly():
		r.bad(name, loopback, "SQL Server listens on other addresses than the loopback, so clients can bypass the gate")
	case host != "localhost" && (err != nil || !ip.IsLoopback()):
		r.bad(name, configure, "listen is %s, and SQL Server listens on the loopback only", r.config.Listen)
	default:
		r.good(name, "SQL Server listens on the loopback only")
	}
}

// judgeKernel checks for pidfd_open, with which the agent watches and kills the process. It came with Linux 5.3, and
// some vendors have added it to older kernels, so a process that was opened settles the question.
func (r *report) judgeKernel() {
	const name = "kernel"
	var major, minor int
	_, err := fmt.Sscanf(r.host.kernel, "%d.%d", &major, &minor)
	if s := r.host.service; (s.err == nil && s.running) ||
		(err == nil && cmp.Or(cmp.Compare(major, 5), cmp.Compare(minor, 3)) >= 0) {
		r.good(name, "Linux %s", r.host.kernel)
		return
	}
	r.bad(name, recipe.Note("install Linux 5.3 or later"), "Linux %s is not known to have pidfd_open, which the agent "+
		"needs to watch and stop SQL Server", r.host.kernel)
}
