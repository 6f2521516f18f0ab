package doctor

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// checkCgroups checks that a busy database cannot starve the agent. It finds nothing unless systemd runs the agent.
func checkCgroups(ctx context.Context) []Finding {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	manager, ok := systemd.FindService(ctx, "witness-agent.service")
	if !ok {
		return nil
	}
	f := Finding{Check: "cgroups", Result: Good, Detail: "the agent has its own share of the CPU"}
	err := manager.CheckSeparation(ctx)
	if err == nil {
		return []Finding{f}
	}
	do := "journalctl --unit witness-agent --grep cgroup shows why it was not moved"
	switch {
	case errors.Is(err, systemd.ErrLimited):
		do = "move the limit to /etc/systemd/system/" + manager.Scope() + ".d/limits.conf, under [Scope], and run " +
			"systemctl daemon-reload"
	case errors.Is(err, systemd.ErrNoCPUController):
		do = "set CPUWeight=1000 in the unit; in a container, have the host delegate the cpu controller"
	}
	return []Finding{f.withWarning("a busy database can starve the agent: "+engine.OneLine(err.Error()), do)}
}
