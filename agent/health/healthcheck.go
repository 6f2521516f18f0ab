package health

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// probeInterval is the health check interval. The kernel reports a database's exit immediately
// (docs/reference/timing.md).
const probeInterval = 200 * time.Millisecond

// CheckTimeout is when a health check is late in the default profile.
const CheckTimeout = time.Second

// checkOrder gives health checks distinct start times on a coarse clock. Otherwise a check from before a
// promotion could arrive after the check that confirmed it, and hold would promote again.
type checkOrder struct{ last atomic.Int64 }

func (l *checkOrder) nextStart(now lease.Instant) lease.Instant {
	for {
		last := l.last.Load()
		next := max(int64(now), last+1)
		if l.last.CompareAndSwap(last, next) {
			return lease.Instant(next)
		}
	}
}

// idleInterval is the health check interval of an idle database, unless a heartbeat triggers a check earlier.
const idleInterval = 600 * time.Millisecond

// unpairedInterval is how often a database in no pair is polled, if each poll needs a new connection.
const unpairedInterval = 2 * time.Second

// runHealthChecks polls the database and reports its exit immediately. An idle database is polled with each
// heartbeat, when the agent is awake anyway.
func (m *Monitor) runHealthChecks(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	var last lease.Observation
	inRow := 0
	grew := false
	for {
		began := m.o.Clock()
		seen := m.checkHealth(ctx)
		wasIdle := inRow >= checksUntilIdle
		inRow++
		// The agent's own commits are too rare to show in two consecutive checks. Under client writes, slower
		// checks would prolong the commit stall after a mirror is lost.
		grows := seen.Position > last.Position
		if !isIdle(last, seen) || (grows && grew) {
			inRow = 0
		}
		last = seen
		grew = grows
		var beats <-chan struct{}
		pause := probeInterval - m.o.Clock().Sub(began)
		if m.isSettling(seen, began) {
			pause = settleInterval
		}
		if wasIdle && len(seen.Waiting) > 0 {
			pause = lease.StallDelay // The commit may have waited for a whole idleInterval already.
		}
		if inRow >= checksUntilIdle && m.mayIdle.Load() {
			pause = idleInterval
			beats = m.beats
		}
		if m.unpaired.Load() {
			pause = unpairedInterval
			beats = m.paired
		}
		timer.Reset(pause) // once: Go wakes up for the earliest time that a timer was set to
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-beats:
		case exit := <-m.o.Engine.Exits():
			m.postExit(exit)
		}
	}
}

const (
	// checksUntilIdle is how many consecutive idle checks precede a slowdown. A change may take several to settle.
	checksUntilIdle = 5
	// minChecksPerTimeout is how many slow checks must fit into the mirror timeout. A mirror that is missing in
	// one check must not time out as if it had been down since the previous check.
	minChecksPerTimeout = 3
	// maxIdleGrowth is the most that an idle database's WAL or binlog grows between two checks, in bytes.
	maxIdleGrowth = 8 << 10
)

// Arming and readiness take several health checks, so checks run every settleInterval for up to settleTimeout after a
// role change.
const (
	settleInterval = 40 * time.Millisecond
	settleTimeout  = 1500 * time.Millisecond
)

// isSettling reports whether the database has just changed its role. It excludes a primary whose commits wait: a
// distant mirror cannot confirm a position within settleInterval, and would time out.
func (m *Monitor) isSettling(e lease.Observation, now lease.Instant) bool {
	up := lease.Instant(m.cameUp.Load())
	return up > 0 && now.Sub(up) < settleTimeout && (e.Role == lease.RoleMirror || e.Commits == lease.CommitsAlone)
}

// isIdle reports whether two consecutive checks show a healthy primary with a healthy mirror, almost no writes
// and no blocked commits. A mirror is never idle, because a manual promotion must be fenced quickly.
func isIdle(before, e lease.Observation) bool {
	return e.Role == lease.RolePrimary && e.Commits == lease.CommitsHeld && e.MirrorAttached && e.LossBound == 0 &&
		e.Refused == "" && e.Stalled == 0 && e.Run == before.Run && e.Timeline == before.Timeline &&
		e.Position-before.Position <= maxIdleGrowth && e.MirrorFlushed >= before.Position && len(e.Waiting) == 0
}

// minUptime is how long a database must run for its exit not to count as another failed start.
const minUptime = 10 * time.Second

func (m *Monitor) postExit(exit engine.Exit) {
	up := m.cameUp.Load()
	m.o.Post(lease.EngineExited{
		Run: exit.Run, Reason: exit.Reason, Stopped: exit.Stopped,
		Soon: up > 0 && m.o.Clock().Sub(lease.Instant(up)) < minUptime,
	})
}

// checkHealth posts and returns one observation. It returns the zero value if the check fails.
func (m *Monitor) checkHealth(ctx context.Context) lease.Observation {
	seen, err := m.awaitObservation(ctx)
	if err != nil {
		if ctx.Err() == nil {
			m.postFailure(ctx, err)
		}
		return lease.Observation{}
	}
	// The engine queues an exit before a health check can show it. hold must receive the exit first, or it would
	// restart the database instead of failing over.
	select {
	case exit := <-m.o.Engine.Exits():
		m.postExit(exit)
	default:
	}
	m.o.Post(lease.EngineObserved{Engine: seen})
	m.judge.recordAnswer(&seen, m.o.Clock())
	m.judgeHost(ctx)
	return seen
}

// postFailure reports a health check that has failed or is late.
func (m *Monitor) postFailure(ctx context.Context, err error) {
	m.o.Log.DebugContext(ctx, "health check failed", "error", err)
	now := m.o.Clock()
	hangs := errors.Is(err, engine.ErrHung)
	isLate := errors.Is(err, context.DeadlineExceeded)
	working := isLate && !hangs && m.judge.readProgress(now) != hosthealth.NoProgress
	m.judge.recordFailure(working, now)
	m.judgeHost(ctx)
	m.o.Post(lease.ObservationFailed{Answered: !hangs && !isLate, Working: working, Err: engine.OneLine(err.Error())})
}

// WithTimeouts makes the limits of checks follow the pair's timing profile. It is safe for concurrent use.
func (m *Monitor) WithTimeouts(ctx context.Context) context.Context {
	return engine.WithLease(ctx, time.Duration(m.lease.Load()))
}

// Observe runs one health check, and posts nothing. It is safe for concurrent use.
func (m *Monitor) Observe(ctx context.Context) (lease.Observation, error) {
	m.otherChecks.Add(1)
	defer m.otherChecks.Add(-1)
	timeout := CheckTimeout
	if m.judge.readProgress(m.o.Clock()) != hosthealth.NoProgress {
		timeout = lateCheckTimeout
	}
	ctx = m.WithTimeouts(ctx)
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, timeout))
	defer cancel()
	return m.observe(ctx)
}

func (m *Monitor) observe(ctx context.Context) (lease.Observation, error) {
	began := m.checks.nextStart(m.o.Clock())
	st, err := m.o.Engine.Observe(ctx)
	if err != nil {
		return lease.Observation{}, err
	}
	e := toObservation(st, began)
	e.StateDiskStalled = m.disk.readStall()
	e.Flushing = st.Flushing && m.host.isSaturated.Load()
	m.lag.measure(&e)
	m.standing.complete(&e)
	if _, ok := m.o.Engine.(engine.Replicator); !ok {
		e.ReplicaLimit = explainNoReplicas(m.o.Engine.Kind())
	}
	e.Step = cmp.Or(m.Step(), e.Step)
	return e, nil
}

// ObserveStopped returns the observation of a database that is known to have stopped. It is safe for concurrent use.
func (m *Monitor) ObserveStopped() lease.Observation {
	return lease.Observation{Began: m.checks.nextStart(m.o.Clock())}
}

// explainNoReplicas returns the witness's refusal for an engine that is no [engine.Replicator].
func explainNoReplicas(kind string) string {
	return fmt.Sprintf("engine %s supports only a primary and its mirror, without replicas or strict commits", kind)
}

// toObservation converts an engine's state to lease's input, including the display-only fields.
func toObservation(st engine.State, began lease.Instant) lease.Observation {
	e := lease.Observation{
		Began: began, Running: st.Running, Run: st.Run, SystemID: st.SystemID, Role: st.Role, Commits: st.Commits,
		Timeline: st.Position.Timeline, Position: st.Position.Offset,
		Replayed: st.Replayed.Offset, MirrorAttached: st.Mirror.Attached, MirrorFlushed: st.Mirror.Flushed.Offset,
		Following: st.Following, Writable: st.Writable, Promotable: st.Promotable && st.Data != engine.DataIncomplete,
		Refused: engine.OneLine(st.Refused), Stalled: st.Stalled, LossBound: st.LossBound, NeedsRelease: st.NeedsRelease,
		Watched: st.Watched, RefusesClients: st.RefusesClients, ReplicasWait: st.ReplicasWait, Shown: st.Shown,
		UpgradePending: st.UpgradePending, History: st.History, Confirmed: st.Mirror.Confirmed,
		UsedTimeline: st.UsedTimeline,
	}
	e.Warnings = engineWarnings(st)
	e.Warning = ""
	e.OnlyKept = false
	e.CommitWait = st.Mirror.CommitWait
	e.MirrorReceiving = st.Mirror.Receiving
	e.MirrorBacklog = st.Mirror.Backlog
	e.Waiting = st.Mirror.Waiting
	e.CanceledWaits = st.Mirror.CanceledWaits
	e.CanceledOffset = st.Mirror.CanceledOffset
	e.Databases = slices.Clone(st.Databases)
	for n := range e.Databases {
		e.Databases[n].Detail = engine.OneLine(e.Databases[n].Detail)
	}
	return e
}

// lagMeter is a [lease.LagTracker] for the several goroutines that run health checks.
type lagMeter struct {
	mu      sync.Mutex
	tracker lease.LagTracker
}

// measure adds the mirror's lag to an observation.
func (l *lagMeter) measure(e *lease.Observation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.Lacks, e.LacksMore = l.tracker.AddSample(e, probeInterval)
}
