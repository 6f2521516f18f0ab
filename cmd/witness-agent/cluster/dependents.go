package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/corosync"
)

// proxmoxWatchdogTimeout is how long a Proxmox node with HA guests survives without quorum.
const proxmoxWatchdogTimeout = time.Minute

// printWarnings prints the side effects of a join that do not forbid it.
func (n *node) printWarnings(ctx context.Context, c conf, timeout time.Duration) {
	_, warning := n.checkSBD(ctx, c)
	if err := errors.Join(warning, n.checkDependents(ctx, c, timeout)); err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			n.printf("warning: %s", line)
		}
	}
	if advice := n.advisePCS(""); advice != "" {
		n.printf("note: %s", advice)
	}
}

// checkDependents checks the settings, other than SBD's, that depend on a value which a join changes.
func (n *node) checkDependents(ctx context.Context, c conf, timeout time.Duration) error {
	return errors.Join(checkHeuristics(c, timeout), n.checkProxmoxWatchdog(ctx, c), n.checkQuorumPolicy(ctx))
}

// checkHeuristics checks the time limits of qdevice's heuristics, which default to half of the device's timeouts.
func checkHeuristics(c conf, timeout time.Duration) error {
	const section = "quorum.device.heuristics."
	mode := cmp.Or(c.file.Get(section+"mode"), "off")
	syncTimeout := chooseSyncTimeout(c)
	if c.Device == nil || mode == "off" {
		return nil
	}
	var problems []error
	checkDefault := func(key string, before, after time.Duration) {
		if c.file.Get(section+key) == "" && after < before {
			problems = append(problems, fmt.Errorf("the default of %s falls from %v to %v; set it if the heuristics "+
				"need longer", section+key, before/2, after/2))
		}
	}
	if mode != "sync" {
		checkDefault("timeout", c.Device.Timeout, timeout)
	}
	checkDefault("sync_timeout", c.Device.SyncTimeout, syncTimeout)
	if limit, _ := time.ParseDuration(c.file.Get(section+"sync_timeout") + "ms"); limit >= syncTimeout {
		problems = append(problems, fmt.Errorf("the heuristics may take %v, but corosync waits only %v for the vote, so "+
			"a surviving node may lose quorum; lower %ssync_timeout", limit, syncTimeout, section))
	}
	return errors.Join(problems...)
}

func (n *node) checkProxmoxWatchdog(ctx context.Context, c conf) error {
	if !c.shared {
		return nil
	}
	out, failure := n.run(ctx, "corosync-cmapctl", "runtime.config.totem")
	keys := corosync.ParseKeys(out)
	total := chooseSyncTimeout(c)
	for _, key := range []string{"totem.token", "totem.consensus"} {
		d, err := time.ParseDuration(keys["runtime.config."+key] + "ms")
		if err != nil {
			return fmt.Errorf("%s is unknown, and was not compared with Proxmox's watchdog: %w", key, cmp.Or(failure, err))
		}
		total += d
	}
	if total >= proxmoxWatchdogTimeout {
		return fmt.Errorf("a surviving node may wait %v for quorum, but Proxmox resets a node with HA guests after %v; "+
			"lower totem.token", total, proxmoxWatchdogTimeout)
	}
	return nil
}

func (n *node) checkQuorumPolicy(ctx context.Context) error {
	if n.queryUnit(ctx, "pacemaker", "is-active") != "active" {
		return nil
	}
	policy, err := n.run(ctx, "crm_attribute", "--query", "--quiet", "--name=no-quorum-policy", "--default=stop")
	if err != nil {
		return fmt.Errorf("the no-quorum-policy of Pacemaker is unknown: %w", err)
	}
	if strings.TrimSpace(policy) == "ignore" {
		return errors.New("with no-quorum-policy=ignore, Pacemaker also runs resources on the node that loses the vote; " +
			"set it to stop once both nodes have joined")
	}
	return nil
}

// advisePCS returns how to stop a node with pcs, or "" if that is not installed. name is the cluster's, if known.
func (n *node) advisePCS(name string) string {
	if _, err := n.findBinary("pcs"); err != nil {
		return ""
	}
	return "pcs refuses to stop one node, because the witness votes only once a node is alone; use: " +
		"witnessctl cluster explain " + cmp.Or(name, "NAME") + " --exit-code && pcs cluster stop --force"
}
