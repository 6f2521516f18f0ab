package agent

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/timing"
)

func (a *Agent) buildReports(now lease.Instant) []link.PairReport {
	var reports []link.PairReport
	for _, i := range a.instances {
		if i.operations.IsSilent(now) {
			continue
		}
		r := a.buildReport(i, now)
		reports = append(reports, r)
		for _, other := range i.others {
			r.Report = lease.Report{Pair: other, Engine: r.Engine, HostState: r.HostState}
			r.OtherRight = i.state.OtherRight(now)
			r.Complaint = "instance " + i.name + " belongs to pair " + i.state.File.Name + " already; remove that pair first"
			reports = append(reports, r)
		}
	}
	for _, pair := range slices.Sorted(maps.Keys(a.heartbeat.unknown)) {
		u := a.heartbeat.unknown[pair]
		reports = append(reports, link.PairReport{
			Member: link.Member{Host: a.config.Host, Instance: u.instance},
			Report: lease.Report{Pair: pair, Complaint: "agent of " + a.config.Host + " has no instance named " +
				u.instance + "; add it to the agent's configuration, or create the pair with host=instance"},
		})
	}
	return reports
}

func (a *Agent) buildReport(i *instance, now lease.Instant) link.PairReport {
	s := &i.state
	level, note := i.fences.Level(s)
	r := link.PairReport{
		Member: a.describeMember(i), FenceLevel: string(level), FenceNote: note, Watchdog: a.watchdog.Limit() > 0,
		StopsIfFrozen: i.fences.CheckWatchdog(s) == nil, Shared: i.upkeep.Settings(), Program: a.programs.State(),
		Delays: a.readDelays(i, now), Starting: i.isStarting(), Risks: i.health.Risks(),
		SettingsCheck: i.upkeep.SettingsCheck(),
	}
	i.routes.AddToReport(&r)
	i.operations.AddToReport(&r, s.File.Pair)
	if i.managed {
		host := r.HostState
		r.Report = s.Report(now)
		r.HostState = host
		r.Task = cmp.Or(i.operations.TaskResult(), r.Task)
		if r.Request == protocol.RequestArm && !i.mayArm() {
			r.Request = protocol.RequestNone // retried with the next heartbeat
		}
		if r.SiteRequest == protocol.SiteRequestArm && !i.mayArm() {
			r.SiteRequest = protocol.SiteRequestNone
		}
		if s.IsReplica() {
			r.Lag = i.health.MeasureLag(&s.File, &r.Engine, i.routes.Partner().ServedAt, now)
		}
	} else {
		r.Engine = *i.health.LastSeen()
		r.Duplicate = a.isCopy
	}
	r.Engine = i.health.WithWarnings(r.Engine)
	r.Engine.Step = cmp.Or(i.health.Step(), r.Engine.Step)
	return r
}

func (a *Agent) describeMember(i *instance) link.Member {
	return link.Member{
		Host: a.config.Host, Instance: i.name, LinkAddress: a.config.Link.Advertise,
		ServiceAddress: i.engine.Address(), Engine: i.engine.Kind(), SystemID: i.health.SystemID(), Place: a.place,
	}
}

// sameState reports whether a report has no changes for the witness. Hook results are resent until they are
// recorded.
func sameState(a, b link.PairReport) bool {
	if !a.SameState(&b.Report) || a.Pair != b.Pair || len(b.Hooks) > 0 || summarizeReplica(&a) != summarizeReplica(&b) {
		return false
	}
	a.Report = lease.Report{HostState: a.HostState}
	b.Report = lease.Report{HostState: b.HostState}
	a.Lag = b.Lag
	a.Delays = b.Delays
	a.GateSessions = b.GateSessions // the next scheduled report is soon enough
	return reflect.DeepEqual(a, b)  // also covers fields that are added later
}

// replicaState is what the witness concludes from a report's figures about replicas. Only a change of this is worth an
// early report, because the figures themselves change all the time.
type replicaState struct {
	lagKnown, positionKnown, near, contact bool
	followed                               protocol.Epoch
	maxReplicas                            int
}

func summarizeReplica(r *link.PairReport) replicaState {
	return replicaState{
		lagKnown: r.Lag.Replayed > 0, positionKnown: r.PrimaryPosition > 0,
		near:     timing.IsCaughtUp(r.Engine.Position, r.PrimaryPosition, r.Lag.Replayed),
		contact:  r.Lag.Contact > 0 && r.Lag.Contact <= r.LongestLease,
		followed: r.Followed, maxReplicas: r.Engine.MaxReplicas,
	}
}
