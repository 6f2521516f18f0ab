package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/witnessd/witnessd/agent/httpapi"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/identity/connlimit"
	"github.com/witnessd/witnessd/internal/sys/logqueue"
)

// publishStatus is called by the loop after every event.
func (a *Agent) publishStatus() {
	now := a.clock()
	s := &httpapi.Snapshot{At: now, Problems: a.listProblems()}
	for _, i := range a.instances {
		s.Instances = append(s.Instances, a.buildStatus(i, now))
	}
	a.status.Store(s)
}

// buildStatus is called by the loop.
func (a *Agent) buildStatus(i *instance, now lease.Instant) httpapi.InstanceStatus {
	level, note := i.fences.Level(&i.state)
	partner := i.routes.Partner()
	st := httpapi.InstanceStatus{
		Name: i.name, Fence: string(level), FenceNote: note, Watchdog: a.watchdog.Limit() > 0,
		Gate: i.config.Gate.Listen, Stopping: i.routes.IsClosing(), Peer: partner.Engine, PeerAt: partner.At,
	}
	if !i.managed {
		st.Status.Engine = i.health.WithWarnings(*i.health.LastSeen())
		return st
	}
	st.Status = i.routes.BalancerStatus(i.state.Status(now))
	st.Status.Engine = i.health.WithRisks(st.Status.Engine)
	if st.Status.Serving && !st.Status.Engine.RefusesClients && !i.state.Report(now).Serving {
		st.Status.CommitsWait = true // for the disk, or for a lost mirror because they cannot be released
	}
	st.Resuming = i.routes.IsResuming()
	st.Until = now.Add(st.Status.ServesFor)
	st.Lease = i.state.File.Timing.Lease
	st.ReplayedUntil = i.health.ReplayedUntil(&i.state.File, &st.Status.Engine, st.Status.Following)
	if self, listed := i.state.File.Hosts.Find(i.state.Self); listed {
		st.HasReplicas = true
		st.Delay = self.Delay
	}
	return st
}

// publishStopping makes load balancers stop sending clients. The loop calls it before fencing or stopping, which
// takes time. The next snapshot has the outcome.
func (a *Agent) publishStopping(instance string) {
	last := a.status.Load()
	if last == nil {
		return
	}
	next := *last
	next.Instances = slices.Clone(last.Instances)
	for k := range next.Instances {
		if next.Instances[k].Name == instance {
			next.Instances[k].Stopping, next.Instances[k].Resuming = true, false
		}
	}
	a.status.Store(&next)
}

// Shown is one instance's status for RoleEndpoints.
type Shown struct {
	lease.Status
	Partner lease.Observation // the partner's latest report of its database
}

// RoleEndpoints serves the role endpoints from the caller's statuses, keyed by instance, for testing a load
// balancer's configuration. look is called for each request.
func RoleEndpoints(clock func() lease.Instant, observe func() map[string]Shown) http.Handler {
	return httpapi.RoleHandler(clock, func() *httpapi.Snapshot {
		s := &httpapi.Snapshot{At: clock()}
		for name, shown := range observe() {
			s.Instances = append(s.Instances, httpapi.InstanceStatus{
				Name: name, Status: shown.Status, Until: s.At.Add(shown.ServesFor), Peer: shown.Partner, PeerAt: s.At,
			})
		}
		return s
	})
}

func (a *Agent) serveHTTP(ctx context.Context) error {
	if a.config.HTTP.Listen == "" {
		return nil
	}
	listener, err := a.sockets.Listen(a.config.HTTP.Listen, a.opts.Listen)
	if err != nil {
		return fmt.Errorf("listen for HTTP on %s: %w", a.config.HTTP.Listen, err)
	}
	a.publishStatus() // health checks may be queued already
	a.reg.MustRegister(httpapi.Counters(a.watchdog.Failures, a.hooks.Dropped, logqueue.Of(a.log).Dropped,
		a.fences.Stats)...)
	handler := httpapi.Handler(a.clock, a.status.Load, a.reg)
	if node := a.cluster.Load(); node != nil {
		cluster := httpapi.Cluster(node.Status)
		a.reg.MustRegister(cluster)
		handler = cluster.AddRoutes(handler, a.config.ClusterOnly())
	}
	server := connlimit.NewHTTPServer(handler, a.metrics.CountRejection, a.log)
	a.background.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			a.exitOnError(ctx, "http", err)
		}
	})
	a.background.Go(func() {
		<-ctx.Done()
		_ = server.Close()
	})
	return nil
}
