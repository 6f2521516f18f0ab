// Package doctor checks whether an agent can work on this host: its configuration, files and fence, and its
// connections to the witness and the partners. It does not need a running agent.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/resolver"
)

// Finding is the outcome of one check.
type Finding struct {
	Check  string `json:"check"`
	Result Result `json:"result"`
	Detail string `json:"detail"`
	Do     string `json:"do,omitempty"` // the remedy
}

// Result is the severity of a finding.
type Result string

// The results. JSON output has these values; tables show ok, warning and error.
const (
	Good Result = "good"
	Weak Result = "weak" // works, but with reduced protection
	Bad  Result = "bad"  // the agent cannot work
)

// Options control an examination.
type Options struct {
	// Partners maps local instance names to the host:port of the partner's database. The key "" is the default. Without
	// an entry, the address comes from the instance's epoch file.
	Partners map[string]string
	// Fix applies safe fixes before the checks. With DryRun, the fixes are only reported.
	Fix, DryRun bool
}

// Examine runs all checks of the host and its instances. Without Fix it changes nothing that an agent or a database
// uses: the kernel fence is tested on a spare port with a separate table.
func Examine(ctx context.Context, c config.Config, options Options) []Finding {
	h := host{config: c, store: state.In(c.StateDir, c.RunDir)}
	names := resolver.Prepare(ctx, h.listAddresses(options)...)
	defer names.Close()
	ctx = resolver.NewContext(ctx, names)
	// The instances come first, so that the checks of the host see what was fixed.
	var instances []Finding
	for _, i := range c.Instances {
		instances = append(instances, h.examineInstance(ctx, i, options)...)
	}
	found := []Finding{checkDir("state directory", c.StateDir), checkDir("run directory", c.RunDir)}
	found = append(found, checkCertificate(c), checkPermissions(c))
	found = append(found, h.checkEpochFiles()...)
	if c.ClusterOnly() { // there is no database to fence
		return append(found, h.checkPeers(ctx)...)
	}
	running := h.store.InUse()
	found = append(found, checkKernel(ctx, c.Fence))
	for _, i := range c.Instances {
		if i.Gate.Listen != "" {
			found = append(found, checkGate(i, running))
		}
		found = append(found, h.checkAddresses(i)...)
		found = append(found, h.checkPoolers(ctx, i)...)
	}
	found = append(found, checkWatchdog(c.Fence))
	found = append(found, checkCgroups(ctx)...)
	found = append(found, h.checkPeers(ctx)...)
	return append(found, instances...)
}

// host is the host under examination.
type host struct {
	config config.Config
	store  state.Store
}

// checkDir writes and syncs a file, because an agent that cannot do that fences its databases.
func checkDir(what, dir string) Finding {
	f := Finding{Check: what, Result: Good, Detail: dir + " is writable"}
	if err := filesys.MkdirAll(dir); err != nil {
		return f.withError(err, "create it, owned by the agent's user (root)")
	}
	path := filepath.Join(dir, fmt.Sprintf(".doctor-%d", os.Getpid()))
	err := filesys.Replace(path, []byte("doctor\n"), true)
	if err = errors.Join(err, os.Remove(path)); err != nil {
		return f.withError(err, "run this as the agent's user (root), and check the disk")
	}
	return f
}

func (f Finding) withError(err error, do string) Finding {
	f.Result, f.Detail, f.Do = Bad, engine.OneLine(err.Error()), do
	return f
}

func (f Finding) withWarning(detail, do string) Finding {
	f.Result = Weak
	f.Detail = detail
	f.Do = do
	return f
}

// checkCertificate reads the files as the next start of the agent does.
func checkCertificate(c config.Config) Finding {
	f := Finding{Check: "certificate", Result: Good}
	const do = "get a certificate with witness-agent enroll or witnessctl certs host (docs/guides/certificates.md); " +
		"the agent needs one to start"
	k, err := certificate.OpenIdentity(c, nil)
	if err != nil {
		return f.withError(err, do)
	}
	if err := c.CheckCertificateHost(k); err != nil {
		return f.withError(err, do)
	}
	end := k.Expires()
	f.Detail = k.Self().URI().String() + ", until " + end.UTC().Format(certificate.DateFormat)
	ca, _ := k.CAExpiry()
	switch text := certificate.Warning(k); {
	case k.CAWarning() != "" && identity.Due(ca.Expires):
		return f.withError(errors.New(text), "replace the CA certificate in "+ca.File)
	case identity.Due(end):
		return f.withError(errors.New(text), do)
	case k.CAWarning() != "":
		return f.withWarning(text, "replace the CA certificate in "+ca.File)
	case text != "":
		return f.withWarning(text, "fix its files or replace it; the agent's log shows why it was not renewed")
	}
	return f
}

// checkPermissions checks that other users cannot read or write the agent's files.
func checkPermissions(c config.Config) Finding {
	f := Finding{Check: "files at rest", Result: Good, Detail: "not accessible to other users"}
	open, err := c.ExposedFiles()
	switch {
	case err != nil:
		return f.withError(err, "fix this error; until then the agent cannot start")
	case len(open) > 0:
		return f.withWarning("accessible to other users: "+strings.Join(open, ", "), filesys.PermissionRemedy)
	}
	return f
}

// checkEpochFiles reads each instance's epoch file.
func (h host) checkEpochFiles() []Finding {
	var found []Finding
	for _, c := range h.config.Instances {
		f := Finding{Check: "epoch file of " + c.Name, Result: Good}
		file, known, err := h.store.Epoch(c.Name).Load()
		switch {
		case err != nil:
			f = f.withError(err, "see the message; witnessctl pair show has the witness's view")
		case !known:
			f.Detail = "none: the instance is not in a pair yet"
		default:
			f.Detail = fmt.Sprintf("pair %s, epoch %d, primary %s", file.Name, file.Epoch, file.Primary) + describeReplicas(file)
		}
		found = append(found, f)
	}
	return found
}

// describeReplicas continues the description of an epoch file. It is empty for a pair without replicas.
func describeReplicas(file lease.File) string {
	var replicas []string
	for _, h := range file.Hosts.All() {
		switch {
		case h.Host == file.Primary || h.Host == file.Mirror:
		case h.Spare:
			replicas = append(replicas, "spare "+h.Host)
		case h.Delay > 0:
			replicas = append(replicas, fmt.Sprintf("replica %s (delayed by %v)", h.Host, h.Delay))
		default:
			replicas = append(replicas, "replica "+h.Host)
		}
	}
	if len(replicas) == 0 {
		return ""
	}
	return ", mirror " + file.Mirror + ", " + strings.Join(replicas, ", ")
}

// checkKernel tests the kernel fence.
func checkKernel(ctx context.Context, c config.Fence) Finding {
	f := Finding{Check: "kernel fence", Result: Good, Detail: "nftables cut a test connection when its lease expired"}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := fence.TryKernel(ctx, c.Table)
	switch {
	case err == nil && (c.Level == config.FenceGate || c.Level == config.FenceWatchdog):
		return f.withWarning(f.Detail+", but fence.level is "+c.Level, "set fence.level to auto")
	case err != nil && c.Level == config.FenceKernel:
		return f.withError(err, "the agent cannot start: fix this error, or set fence.level to auto")
	case err != nil:
		return f.withWarning(engine.OneLine(err.Error()),
			"without it, a watchdog stops the database if the agent is killed or frozen, but a host that was paused as a "+
				"whole can answer clients for a moment")
	}
	return f
}

// checkGate checks that the gate can bind its address, unless a running agent already has.
func checkGate(i config.Instance, running bool) Finding {
	f := Finding{Check: "gate of " + i.Name, Result: Good, Detail: "can listen on " + i.Gate.Listen}
	listener, err := net.Listen("tcp", i.Gate.Listen)
	switch {
	case err == nil:
		_ = listener.Close()
	case running && errors.Is(err, syscall.EADDRINUSE):
		f.Detail = "the running agent listens on " + i.Gate.Listen
	default:
		return f.withError(err, "change gate.listen, or stop the process that uses the port")
	}
	return f
}

// checkWatchdog checks only the configured device. The watchdog of systemd or a container is visible only to the
// agent process.
func checkWatchdog(c config.Fence) Finding {
	f := Finding{Check: "watchdog", Result: Good}
	if c.WatchdogDevice == "" {
		f.Detail = "no device (fence.watchdog_device); pair show reports if a hung agent is restarted"
		return f
	}
	// Opening the device would start it.
	info, err := os.Stat(c.WatchdogDevice)
	if err != nil {
		return f.withError(err, "load a watchdog kernel module such as softdog, or clear fence.watchdog_device")
	}
	if info.Mode()&os.ModeCharDevice == 0 {
		return f.withWarning(c.WatchdogDevice+" is not a device", "set fence.watchdog_device to the watchdog's device")
	}
	f.Detail = c.WatchdogDevice + " exists"
	return f
}
