// Package doctor looks whether an agent works on this host: what its configuration says, its files, how strong its
// fence is, and whether the others answer it. No agent need run.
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
	"github.com/witnessd/witnessd/agent/memory"
	"github.com/witnessd/witnessd/internal/safefile"
	"github.com/witnessd/witnessd/proto/identity"
)

// Finding is what a check of the doctor found.
type Finding struct {
	Check  string `json:"check"`
	Result Result `json:"result"`
	Detail string `json:"detail"`
	Do     string `json:"do,omitempty"` // what mends it
}

// Result is how a check ended.
type Result string

// How a check can end.
const (
	Good Result = "good"
	Weak Result = "weak" // works, with less protection than there could be
	Bad  Result = "bad"  // the agent does not work like this
)

// Options say what shall be done beside looking.
type Options struct {
	// Partners are the addresses (host:port) of the partners' instances by the name of the own instance; "" stands for
	// every instance that is not named. Where it says nothing, the instance's epoch file may know the partner.
	Partners map[string]string
	// Fix lets the doctor mend what it may, before it looks; DryRun lets it only say what it would do.
	Fix, DryRun bool
}

// Examine looks whether an agent works on this host with this configuration, how strong its fence is, and what each
// instance's engine needs. Unless it is told to fix, it changes nothing that an agent or a database uses: the
// kernel's fence is tried on a spare port with a table of its own.
func Examine(ctx context.Context, c config.Config, options Options) []Finding {
	h := host{config: c, memory: memory.In(c.StateDir, c.RunDir)}
	// The instances come first, so that the checks of the host see what was fixed.
	var instances []Finding
	for _, i := range c.Instances {
		instances = append(instances, h.examine(ctx, i, options)...)
	}
	found := []Finding{checkDir("state directory", c.StateDir), checkDir("run directory", c.RunDir)}
	found = append(found, checkCertificate(c), checkAtRest(c))
	found = append(found, h.checkFiles()...)
	running := h.memory.InUse()
	found = append(found, checkKernel(ctx, c.Fence))
	for _, i := range c.Instances {
		if i.Gate.Listen != "" {
			found = append(found, checkGate(i, running))
		}
		found = append(found, h.checkAddresses(i)...)
		found = append(found, checkPoolers(ctx, i)...)
	}
	found = append(found, checkWatchdog(c.Fence))
	found = append(found, h.checkOthers(ctx)...)
	return append(found, instances...)
}

// host is the one that is looked at.
type host struct {
	config config.Config
	memory memory.Memory
}

// checkDir writes and syncs a file, because an agent that cannot do that fences its databases.
func checkDir(what, dir string) Finding {
	f := Finding{Check: what, Result: Good, Detail: dir + " can be written to"}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return f.bad(err, "make it, for the user that the agent runs as (root)")
	}
	path := filepath.Join(dir, fmt.Sprintf(".doctor-%d", os.Getpid()))
	err := safefile.Replace(path, []byte("doctor\n"), true)
	if err = errors.Join(err, os.Remove(path)); err != nil {
		return f.bad(err, "run this as the user that the agent runs as (root), and look at the disk")
	}
	return f
}

func (f Finding) bad(err error, do string) Finding {
	f.Result, f.Detail, f.Do = Bad, engine.OneLine(err.Error()), do
	return f
}

func (f Finding) weak(detail, do string) Finding {
	f.Result, f.Detail, f.Do = Weak, detail, do
	return f
}

// checkCertificate reads the files as the next start of the agent does.
func checkCertificate(c config.Config) Finding {
	f := Finding{Check: "certificate", Result: Good}
	const do = "witness-agent enroll, or witnessctl certs host: docs/security.md; without one the agent does not start"
	k, err := identity.Open(c.TLS, identity.Host, nil)
	if err != nil {
		return f.bad(err, do)
	}
	if err := c.IsOf(k); err != nil {
		return f.bad(err, do)
	}
	end := k.Expires()
	f.Detail = k.Self().URI().String() + ", until " + end.UTC().Format(certificate.DateFormat)
	ca, _ := k.CAExpiry()
	switch text := certificate.Warning(k); {
	case k.CAWarning() != "" && identity.Due(ca.Expires):
		return f.bad(errors.New(text), "replace the CA certificate in "+ca.File)
	case identity.Due(end):
		return f.bad(errors.New(text), do)
	case k.CAWarning() != "":
		return f.weak(text, "replace the CA certificate in "+ca.File)
	case text != "":
		return f.weak(text, "mend its files, or replace it: the agent's log says why it was not renewed")
	}
	return f
}

// checkAtRest looks whether others could read or write what the agent keeps.
func checkAtRest(c config.Config) Finding {
	f := Finding{Check: "files at rest", Result: Good, Detail: "closed to others"}
	open, err := c.OpenAtRest()
	switch {
	case err != nil:
		return f.bad(err, "see the message; the agent cannot start like this")
	case len(open) > 0:
		return f.weak("open to others: "+strings.Join(open, ", "), safefile.HowClosed)
	}
	return f
}

// checkFiles reads what the agent must not forget.
func (h host) checkFiles() []Finding {
	var found []Finding
	for _, c := range h.config.Instances {
		f := Finding{Check: "epoch file of " + c.Name, Result: Good}
		file, known, err := h.memory.Epoch(c.Name).Load()
		switch {
		case err != nil:
			f = f.bad(err, "see the message; witnessctl pair show tells what the witness knows")
		case !known:
			f.Detail = "none: the instance is in no pair yet"
		default:
			f.Detail = fmt.Sprintf("pair %s, epoch %d, primary %s", file.Name, file.Epoch, file.Primary)
		}
		found = append(found, f)
	}
	return found
}

// checkKernel tries the fence of the kernel itself.
func checkKernel(ctx context.Context, c config.Fence) Finding {
	f := Finding{Check: "kernel fence", Result: Good, Detail: "nftables cut an open connection when its time ran out"}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err := fence.TryKernel(ctx, c.Table)
	switch {
	case err == nil && (c.Level == config.FenceGate || c.Level == config.FenceEngine):
		return f.weak(f.Detail+", but fence.level is "+c.Level, "set fence.level to auto")
	case err != nil && c.Level == config.FenceKernel:
		return f.bad(err, "the agent cannot start like this: fix it, or set fence.level to auto")
	case err != nil:
		return f.weak(engine.OneLine(err.Error()),
			"until then a killed or frozen agent ends service only by a gate or a watchdog")
	}
	return f
}

// checkGate looks whether the gate can listen. Where an agent runs, it listens already.
func checkGate(i config.Instance, running bool) Finding {
	f := Finding{Check: "gate of " + i.Name, Result: Good, Detail: "can listen on " + i.Gate.Listen}
	listener, err := net.Listen("tcp", i.Gate.Listen)
	switch {
	case err == nil:
		_ = listener.Close()
	case running && errors.Is(err, syscall.EADDRINUSE):
		f.Detail = "an agent runs and listens on " + i.Gate.Listen
	default:
		return f.bad(err, "choose another gate.listen, or stop what listens there")
	}
	return f
}

// checkWatchdog can only say what the configuration says: systemd tells its own watchdog to the agent alone.
func checkWatchdog(c config.Fence) Finding {
	f := Finding{Check: "watchdog", Result: Good}
	if c.WatchdogDevice == "" {
		f.Detail = "no device (fence.watchdog_device); systemd's watchdog is in the unit, and pair show says if it is on"
		return f
	}
	// Opening the device would start it.
	info, err := os.Stat(c.WatchdogDevice)
	if err != nil {
		return f.bad(err, "load the watchdog's kernel module (softdog for one), or empty fence.watchdog_device")
	}
	if info.Mode()&os.ModeCharDevice == 0 {
		return f.weak(c.WatchdogDevice+" is not a device", "set fence.watchdog_device to the watchdog's device")
	}
	f.Detail = c.WatchdogDevice + " is there"
	return f
}
