package fencing

import (
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/fence"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/warning"
	"github.com/witnessd/witnessd/internal/timing"
)

// Level returns the strongest active fence level, and the reason why no stronger level is active.
func (f *Instance) Level(s *hold.State) (fence.Level, string) {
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
	if f.o.Config.Gate.Exclusive && f.host.o.Config.Fence.Level != config.FenceEngine {
		return fence.LevelGate, note
	}
	if problem := f.CheckWatchdog(s); problem != "" {
		return fence.LevelEngine, note + "; watchdog: " + problem
	}
	if f.host.hasGuard() {
		note += "; a watchdog process fences the database if the agent fails to"
	}
	return fence.LevelWatchdog, note
}

// Warnings makes the pair not ready if a former primary would accept writes while it rejoins. Stopping the server
// does not prevent that; only a fence in front of its port does.
func (f *Instance) Warnings(s *hold.State) []hold.Warning {
	if !f.wantsExclusiveGate || f.o.Config.Gate.Exclusive {
		return nil
	}
	if level, _ := f.Level(s); level == fence.LevelKernel {
		return nil
	}
	return []hold.Warning{warning.FenceTooWeak.With(
		"if this host rejoins after a failover, it accepts writes until it reaches its partner, and those writes are lost",
		"enable the kernel fence (Linux), or bind the server to 127.0.0.1 and set gate.exclusive: true; "+
			"run witness-agent doctor on this host")}
}

// CheckWatchdog returns why no watchdog would stop the database within one lease if the agent hung, or "" if one would.
func (f *Instance) CheckWatchdog(s *hold.State) string {
	limit, t := f.host.o.Watchdog.Limit(), s.File.Timing
	switch {
	case f.host.hasGuard():
	case limit == 0:
		return "not enabled (systemd's WatchdogSec)"
	case !f.host.atEnd:
		return "the unit lacks ExecStopPost with witness-agent fence at-end"
	case s.File.Pair != "" && limit > timing.MaxWatchdogTimeout(t.Lease, t.Guard):
		return fmt.Sprintf("its timeout of %v is too long for a lease of %v", limit, t.Lease)
	}
	return ""
}

// FindRisks finds that guarantee G1 does not hold on this host.
func (f *Instance) FindRisks(s *hold.State, st hold.Status) []warning.Finding {
	const effect = "split brain is possible if the agent is killed or frozen"
	if level, _ := f.Level(s); level != fence.LevelEngine {
		return nil
	}
	if !f.host.wantsKernel() && f.host.o.Config.Fence.Level != config.FenceGate {
		return []warning.Finding{{Certain: true, Warning: warning.FenceLevelChosen.With(
			"fence.level is set to engine, so "+effect, "")}}
	}
	// A kernel fence may fail only for a moment, and a watchdog process needs a moment to start.
	mayRecover := f.kernel.fence != nil || f.host.o.StartGuard != nil
	return []warning.Finding{{Certain: !mayRecover, Warning: warning.FenceFallback.If(st.Replica).With(
		"the fence fell back to level engine, so "+effect,
		"enable the kernel fence, which needs nf_tables and CAP_NET_ADMIN (witness-agent doctor tests it), or accept "+
			"the risk with fence.level: engine")}}
}
