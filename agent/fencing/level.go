package fencing

import (
	"errors"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

// Level returns the strongest active fence level, and the reason why no stronger level is active.
func (f *Instance) Level(s *lease.State) (fence.Level, string) {
	why := f.host.kernelErr
	if f.kernel.fence != nil {
		// The rules are installed with the pair's first epoch, but the level is reported earlier.
		if why = errors.Join(f.kernel.err, f.kernel.fence.Healthy()); why == nil {
			return fence.LevelKernel, ""
		}
	}
	note := "kernel: not used"
	if why != nil {
		note = "kernel: " + engine.OneLine(why.Error())
	}
	if f.wantsExclusiveGate && !f.o.Config.Gate.Exclusive {
		note += "; without it a restarted former primary accepts writes until it reaches its partner"
	}
	if f.o.Config.Gate.Exclusive && f.host.o.Config.Fence.Level != config.FenceWatchdog {
		return fence.LevelGate, note
	}
	if err := f.CheckWatchdog(s); err != nil {
		return fence.LevelNone, note + "; watchdog: " + engine.OneLine(err.Error())
	}
	if !f.host.supervisorFences(s) {
		note += "; a watchdog process fences the database if the agent fails to"
	}
	return fence.LevelWatchdog, note
}

// IsInsufficient reports whether a failover could leave two primaries, so that the pair must not be armed.
func (f *Instance) IsInsufficient(s *lease.State) bool { return len(f.Warnings(s)) > 0 }

// Warnings names a fence that is missing, or too weak for the engine. Stopping the server does not keep a former
// primary from accepting writes while it rejoins; only a fence in front of its port does.
func (f *Instance) Warnings(s *lease.State) []lease.Warning {
	level, note := f.Level(s)
	if level == fence.LevelNone {
		return []lease.Warning{warning.FenceMissing.If(s.File.Primary != s.Self).With(
			"nothing would stop this database if its agent were killed or frozen, so the pair is not armed while this "+
				"host is the primary ("+note+")", "fix that cause, and run witness-agent doctor on this host")}
	}
	if !f.wantsExclusiveGate || f.o.Config.Gate.Exclusive || level == fence.LevelKernel {
		return nil
	}
	return []lease.Warning{warning.FenceTooWeak.With(
		"if this host rejoins after a failover, it accepts writes until it reaches its partner, and those writes are lost, "+
			"so the pair is not armed while this host is the primary",
		"enable the kernel fence (Linux), or bind the server to 127.0.0.1 and set gate.exclusive: true; "+
			"run witness-agent doctor on this host")}
}
