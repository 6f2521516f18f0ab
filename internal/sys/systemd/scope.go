package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The databases that the agent starts are born in its cgroup, where each of their sessions competes with it for the
// CPU. So the agent moves them to a transient scope beside its unit. It does so afterwards and in the background, which
// keeps systemd off the path of a failover, and treats a new server like one that an earlier release has started.
//
// Subgroups of the unit would not do: with cgroup v2, systemd before 254 cannot restart a unit whose subgroups have
// controllers and processes.

const (
	scopeCheckInterval = 2 * time.Second
	// lingerDelay is how long a process must have run to be moved. Short commands are part of the agent's work.
	lingerDelay     = 500 * time.Millisecond
	scopeTimeout    = 30 * time.Second
	scopeRetryDelay = time.Minute
)

// Scope returns the name of the unit that holds the databases.
func (m Manager) Scope() string { return m.unitPrefix() + "-databases.scope" }

// SeparateDatabases keeps moving database servers and their tools from the agent's unit to its scope, until ctx is
// done. After a failure they keep running where they are.
func (m Manager) SeparateDatabases(ctx context.Context, log *slog.Logger) {
	logged := ""
	for delay := time.Duration(0); clock.Sleep(ctx, delay) == nil; {
		delay = scopeCheckInterval
		moved, err := m.separateOnce(ctx)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			delay = scopeRetryDelay
			if err.Error() != logged {
				log.WarnContext(ctx, "the databases stay in the agent's cgroup, where a busy one can starve the agent; "+
					"run witness-agent doctor", "error", err)
			}
			logged = err.Error()
		case moved:
			logged = ""
			log.InfoContext(ctx, "moved database processes out of the agent's cgroup", "unit", m.Scope())
		}
	}
}

func (m Manager) separateOnce(ctx context.Context) (moved bool, err error) {
	if found, err := m.hasWorkload(ctx, lingerDelay); err != nil || !found {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, scopeTimeout)
	defer cancel()
	properties, err := m.readScopeProperties(ctx)
	if err != nil {
		return false, err
	}
	groups, err := m.findCgroups()
	if err != nil {
		return false, err
	}
	if !slices.ContainsFunc(groups, func(g cgroup) bool { return g.sibling(m.Scope()).exists() }) {
		release, err := m.startScope(ctx, properties)
		if err != nil {
			return false, fmt.Errorf("start %s: %w", m.Scope(), err)
		}
		defer release()
	}
	for _, g := range groups {
		if err := m.moveWorkload(ctx, g, g.sibling(m.Scope())); err != nil {
			return false, fmt.Errorf("move processes to %s: %w", m.Scope(), err)
		}
	}
	return true, nil
}

// hasWorkload reports whether a database process stays in the agent's unit for as long as delay.
func (m Manager) hasWorkload(ctx context.Context, delay time.Duration) (bool, error) {
	groups, err := m.findCgroups()
	if err != nil {
		return false, err
	}
	before, err := m.listWorkload(groups...)
	if err != nil || len(before) == 0 {
		return false, err
	}
	if err := clock.Sleep(ctx, delay); err != nil {
		return false, err
	}
	after, err := m.listWorkload(groups...)
	return slices.ContainsFunc(after, func(pid string) bool { return slices.Contains(before, pid) }), err
}

// ErrLimited means that the databases stay in the agent's unit, because they would escape a limit that is set on it.
var ErrLimited = errors.New("the databases would escape a limit")

const (
	// inheritedProperties are copied from the agent's unit to the scope. systemd omits those that it does not know.
	inheritedProperties = "Slice,TasksMax,MemoryMin,MemoryLow,ManagedOOMPreference"
	// limitProperties are not copied: memory stays charged to the cgroup that has allocated it, so that a moved server
	// could use its limit twice, and a copy would not follow systemctl set-property.
	limitProperties = "MemoryMax,MemoryHigh,MemorySwapMax,MemoryLimit,CPUQuotaPerSecUSec,AllowedCPUs,AllowedMemoryNodes," +
		"IOWeight,IOReadBandwidthMax,IOWriteBandwidthMax,IOReadIOPSMax,IOWriteIOPSMax," +
		"BlockIOWeight,BlockIOReadBandwidth,BlockIOWriteBandwidth,DeviceAllow," +
		"IPAddressDeny,IPIngressFilterPath,IPEgressFilterPath,SocketBindDeny,RestrictNetworkInterfaces"
)

// readScopeProperties returns the properties for the scope, or ErrLimited.
func (m Manager) readScopeProperties(ctx context.Context) ([]string, error) {
	shown, err := m.run(ctx, "systemctl", "show", "--property="+inheritedProperties+","+limitProperties, m.unit)
	if err != nil {
		return nil, fmt.Errorf("read the limits of %s: %w", m.unit, err)
	}
	properties := []string{
		// This lets the agent write to the scope's cgroup, and enables the CPU controller. It also makes OOMPolicy=continue
		// the default, which older versions of systemd would refuse as a property.
		"Delegate=cpu",
		// The agent stops the databases at shutdown, after it has switched over. The order matters if their slice stops.
		"DefaultDependencies=no", "Before=" + m.unit,
		// Stopping the scope would signal every process of every database.
		"RefuseManualStop=yes",
	}
	var limits []string
	for line := range strings.SplitSeq(shown, "\n") {
		switch name, value, _ := strings.Cut(line, "="); {
		case slices.Contains(strings.Split(inheritedProperties, ","), name):
			properties = append(properties, line)
		case !slices.Contains([]string{"", "infinity", "[not set]", "~"}, value): // "~" is an empty deny list
			limits = append(limits, line)
		}
	}
	if len(limits) > 0 {
		return nil, fmt.Errorf("%w of %s: %s", ErrLimited, m.unit, strings.Join(limits, ", "))
	}
	return properties, nil
}

// startScope starts the scope. A scope ends with its last process, so it holds a placeholder until release is called.
func (m Manager) startScope(ctx context.Context, properties []string) (release func(), err error) {
	// needrestart takes the service that the description ends with for the owner, and is configured to spare that one.
	args := []string{"--scope", "--quiet", "--collect", "--unit=" + m.Scope(), "--description=Databases of " + m.unit}
	for _, p := range properties {
		args = append(args, "--property="+p)
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "systemd-run", append(args, "cat")...)
	cmd.Stderr = &stderr
	input, errInput := cmd.StdinPipe()
	output, errOutput := cmd.StdoutPipe()
	if err := errors.Join(errInput, errOutput); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	release = func() {
		_ = input.Close()
		_ = cmd.Wait()
	}
	// The byte comes back once systemd-run has entered the scope and become cat.
	_, _ = input.Write([]byte{'\n'})
	if _, err := io.ReadFull(output, make([]byte, 1)); err != nil {
		release()
		return nil, fmt.Errorf("systemd-run: %s: %s", cmd.ProcessState, strings.TrimSpace(stderr.String()))
	}
	return release, nil
}

// FindService returns the manager of a running service of another process; ok is false if there is none.
func FindService(ctx context.Context, unit string) (m Manager, ok bool) {
	if !isBooted() {
		return Manager{}, false
	}
	shown, _ := run(ctx, "systemctl", "show", "--value", "--property=MainPID", unit)
	pid, _ := strconv.Atoi(shown)
	return Manager{unit: unit, pid: pid, root: "/", run: run}, pid > 0
}

// ErrNoCPUController means that cgroups do not divide the CPU time, so that separate ones do not help.
var ErrNoCPUController = errors.New("the CPU controller is not enabled")

// CheckSeparation returns an error unless the agent competes for the CPU in a cgroup without any database.
func (m Manager) CheckSeparation(ctx context.Context) error {
	found, err := m.hasWorkload(ctx, scopeCheckInterval+2*lingerDelay) // A new server has been moved by then.
	if err != nil {
		return err
	}
	if found {
		if _, err := m.readScopeProperties(ctx); err != nil {
			return err
		}
		return fmt.Errorf("a database runs in the cgroup of %s", m.unit)
	}
	groups, err := m.findCgroups()
	if err == nil && !slices.ContainsFunc(groups, cgroup.hasCPUWeight) {
		return fmt.Errorf("%w for %s", ErrNoCPUController, m.unit)
	}
	return err
}
