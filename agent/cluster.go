package agent

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/health"
	"github.com/witnessd/witnessd/agent/httpapi"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/quorum"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// openCluster starts to serve corosync-qdevice, if the host is a cluster node.
func (a *Agent) openCluster(ctx context.Context, store *systemd.Store) error {
	c := a.config.Cluster
	if c == nil {
		quorum.ClearStore(store)
		return nil
	}
	o := quorum.Options{
		Listen: c.Listen, CorosyncConf: c.CorosyncConf, JoinFile: filepath.Join(a.config.StateDir, corosync.JoinFile),
		Place: a.place, Store: store, Logger: a.log, HostWarnings: a.listHostWarnings,
		Clock: func() vote.Instant { return vote.Instant(a.clock()) },
		OnChange: func() {
			select {
			case a.clusterChanged <- struct{}{}:
			default:
			}
		},
	}
	if a.opts.Clock != nil {
		o.Alarm = clock.Polling(o.Clock)
	} else {
		o.Alarm = clock.NewAlarm[vote.Instant]()
	}
	server, err := quorum.Start(ctx, o)
	a.cluster.Store(server)
	return err
}

// listHostWarnings returns what a host otherwise reports with each of its instances.
func (a *Agent) listHostWarnings() []lease.Warning { return health.ProcessWarnings(a.cert, a.log) }

func (a *Agent) closeCluster(ctx context.Context) {
	server := a.cluster.Load()
	if server == nil {
		return
	}
	status := server.Status()
	server.Close()
	switch {
	case !status.NeedsAgent:
	case status.StoreErr == nil:
		a.log.WarnContext(ctx, "this cluster node is alone: it keeps its quorum only if the agent is being restarted")
	default:
		a.log.WarnContext(ctx, "this cluster node is alone: it loses its quorum until the agent runs again")
	}
}

// CheckRestart returns an error if even a quick restart of the agent would cost its cluster node the quorum.
func (a *Agent) CheckRestart() error {
	server := a.cluster.Load()
	if server == nil {
		return nil
	}
	if s := server.Status(); s.NeedsAgent && s.StoreErr != nil {
		return fmt.Errorf("this cluster node is alone and would lose its quorum with the connection of "+
			"corosync-qdevice: %w", s.StoreErr)
	}
	return nil
}

// addClusterCadence adds the cluster node's needs to those of the databases. Its vote is always a lease, so it ignores
// the leader's interval and does not back off.
func (a *Agent) addClusterCadence(databases timing.Cadence) timing.Cadence {
	server := a.cluster.Load()
	if server == nil {
		return databases
	}
	interval := server.ReportInterval()
	cluster := timing.ReportPolicy{Heartbeat: interval, Lease: interval}.Cadence(0, true)
	if a.config.ClusterOnly() {
		return cluster
	}
	return databases.Merge(cluster)
}

// buildStatusLine summarizes the databases and the cluster node for systemctl status.
func (a *Agent) buildStatusLine(now lease.Instant) string {
	line := a.status.Load().StatusLine(now)
	if server := a.cluster.Load(); server != nil {
		line = strings.TrimPrefix(line+"; "+httpapi.Cluster(server.Status).StatusLine(), "; ")
	}
	return line
}
