package sqlserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// A successful poll proves little, because it is served from memory over an existing connection. Health therefore
// runs these checks in the background:
//
//   - sp_server_diagnostics, which availability groups also use;
//   - on a primary, a write to the agent's table in each database listed under probe;
//   - the queue and transaction log counters.
//
// A check never blocks a poll or overlaps its previous attempt. The result is a Verdict. The agent acts on
// Stalled after several leases; Problems are only reported.
//
// Stalled counts only faults that a failover would fix: diagnostics do not respond or, while the mirror is
// synchronized, a component is in error, a database is damaged, or a disk fails writes. A full transaction log
// does not count, because the mirror's is equally full.

const (
	// diagnosticsInterval is the pause between two runs of sp_server_diagnostics, which take up to five seconds each.
	diagnosticsInterval = 10 * time.Second
	// diagnosticsTimeout is how long a run may take before it counts as a stall.
	diagnosticsTimeout = 10 * time.Second
	// probeInterval is the pause between two writes to one database.
	probeInterval = 5 * time.Second
	// countersInterval is the time between two readings of the counters.
	countersInterval = time.Second
	// minStall is the shortest stall that is reported; healthy disks pause briefly too.
	minStall = time.Second
	// maxStallStep caps what one poll adds to a stall, so that a paused agent does not count its own pause.
	maxStallStep = 1200 * time.Millisecond
)

// HealthInput is the result of an engine's poll, as input for Health.
type HealthInput struct {
	// Run differs after every start of the instance.
	Run string
	// Primary is true if the instance accepts writes.
	Primary bool
	// MirrorReady is true if the mirror is synchronized and can take over.
	MirrorReady bool
	// Databases is the failover unit.
	Databases []DatabaseRow
	// HoldUp is how long a commit may wait for an unresponsive mirror (PARTNER TIMEOUT); negative means forever.
	// Only a probe's wait beyond that counts as a stall.
	HoldUp time.Duration
	// Lags is set for an availability group, whose poll includes them. If it is nil, Health reads the mirroring
	// counters.
	Lags []Lag
}

// Verdict is the result of an instance's health checks.
type Verdict struct {
	Stalled time.Duration
	ServeIn time.Duration
	// Problems are what an operator should fix.
	Problems []engine.Warning
	// Warnings are the Problems as sentences.
	Warnings []string
	Lags     []Lag // by database, in no order
}

// LagOf returns a database's lag.
func (v Verdict) LagOf(database string) Lag {
	for _, l := range v.Lags {
		if strings.EqualFold(l.Database, database) {
			return l
		}
	}
	return Lag{}
}

// Warning returns all warnings in one line.
func (v Verdict) Warning() string { return strings.Join(v.Warnings, "; ") }

// healthClient is the part of Client that Health uses.
type healthClient interface {
	Diagnostics(ctx context.Context) ([]DiagnosticRow, error)
	Counters(ctx context.Context) ([]CounterRow, error)
	LogsUsed(ctx context.Context) ([]CounterRow, error)
	Probe(ctx context.Context, database string) error
}

// Health monitors one instance. Note must not be called concurrently.
type Health struct {
	client healthClient
	target TargetConfig
	level  int
	probed []string

	checks sync.WaitGroup
	mu     sync.Mutex // guards the fields below
	closed bool
	health
}

// health is the health state of one run of the instance.
type health struct {
	run           string
	runCtx        context.Context    // lasts for the run, because checks outlive the poll that started them
	cancelRun     context.CancelFunc // cancels runCtx
	lastPoll      time.Time
	meter         meter
	diagnostics   *periodicCheck // recreated for each run, so that late results of the previous run are dropped
	components    []DiagnosticRow
	counters      *periodicCheck
	lags          []Lag
	logs          []CounterRow
	probes        map[string]*periodicCheck
	faultDuration time.Duration // duration of a fault that a failover would fix
}

// periodicCheck is the state of one background check.
type periodicCheck struct {
	underway bool
	ended    time.Time     // end of the last attempt
	waited   time.Duration // duration of the running attempt
	failed   error         // error of the last attempt
}

// NewHealth returns a monitor for the client's instance.
func NewHealth(cfg Config, client *Client) *Health {
	return newHealth(cfg, client)
}

func newHealth(cfg Config, ask healthClient) *Health {
	return &Health{client: ask, target: cfg.Target, level: cfg.HealthLevel, probed: cfg.Probe}
}

// Close cancels the running checks and waits for them.
func (h *Health) Close() {
	h.mu.Lock()
	h.closed = true
	if h.cancelRun != nil {
		h.cancelRun()
	}
	h.mu.Unlock()
	h.checks.Wait()
}

// Note records a poll, starts the checks that are due, and returns the current verdict. It does not block, and
// uses only the values of ctx.
func (h *Health) Note(ctx context.Context, seen HealthInput) Verdict {
	h.mu.Lock()
	defer h.mu.Unlock()
	at := clock.Now()
	if h.closed {
		return Verdict{}
	}
	if h.run != seen.Run || h.runCtx == nil {
		h.resetLocked(ctx, seen.Run, at)
	}
	passed := min(max(at.Sub(h.lastPoll), 0), maxStallStep)
	h.lastPoll = at
	h.addElapsed(passed)
	h.startChecksLocked(at, seen)
	if seen.Lags != nil {
		h.lags = seen.Lags
	}
	v := Verdict{ServeIn: ServeIn(h.lags), Lags: slices.Clone(h.lags), Problems: h.problemsLocked(seen)}
	for _, p := range v.Problems {
		v.Warnings = append(v.Warnings, JoinParts(p.Text, p.Remedy))
	}
	if h.hasFaultLocked(seen) {
		h.faultDuration += passed
	} else {
		h.faultDuration = 0
	}
	v.Stalled = h.stallDurationLocked(seen)
	return v
}

// resetLocked discards the state of the previous run.
func (h *Health) resetLocked(ctx context.Context, run string, at time.Time) {
	if h.cancelRun != nil {
		h.cancelRun()
	}
	h.health = health{
		run: run, lastPoll: at, diagnostics: &periodicCheck{}, counters: &periodicCheck{},
		probes: map[string]*periodicCheck{},
	}
	h.runCtx, h.cancelRun = context.WithCancel(context.WithoutCancel(ctx))
}

// addElapsed adds the time since the last poll to the running checks.
func (h *Health) addElapsed(passed time.Duration) {
	for _, t := range h.probes {
		t.addElapsed(passed)
	}
	h.diagnostics.addElapsed(passed)
	h.counters.addElapsed(passed)
}

func (t *periodicCheck) addElapsed(passed time.Duration) {
	if t.underway {
		t.waited += passed
	}
}

// startChecksLocked starts the checks that are due.
func (h *Health) startChecksLocked(at time.Time, seen HealthInput) {
	h.startCheckLocked(at, h.diagnostics, diagnosticsInterval, func(ctx context.Context) error {
		rows, err := h.client.Diagnostics(ctx)
		return h.storeResult(seen.Run, err, func() { h.components = rows })
	})
	h.startCheckLocked(at, h.counters, countersInterval, func(ctx context.Context) error {
		return h.readCounters(ctx, seen)
	})
	if !seen.Primary {
		return
	}
	for _, database := range h.probed {
		t, ok := h.probes[database]
		if !ok {
			t = &periodicCheck{}
			h.probes[database] = t
		}
		h.startCheckLocked(at, t, probeInterval, func(ctx context.Context) error { return h.client.Probe(ctx, database) })
	}
}

// readCounters reads the queue and transaction log counters.
func (h *Health) readCounters(ctx context.Context, seen HealthInput) error {
	logs, err := h.client.LogsUsed(ctx)
	if err != nil {
		return err
	}
	if seen.Lags != nil {
		return h.storeResult(seen.Run, nil, func() { h.logs = logs })
	}
	rows, err := h.client.Counters(ctx)
	at := clock.Now()
	return h.storeResult(seen.Run, err, func() {
		h.logs, h.lags = logs, h.meter.addSample(at, inUnit(QueuesOf(rows), seen.Databases))
	})
}

// storeResult stores a check's result, unless the instance has restarted since.
func (h *Health) storeResult(run string, err error, put func()) error {
	if err != nil {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.run == run {
		put()
	}
	return nil
}

func inUnit(queues []Queue, databases []DatabaseRow) []Queue {
	return slices.DeleteFunc(queues, func(q Queue) bool {
		return !slices.ContainsFunc(databases, func(d DatabaseRow) bool { return strings.EqualFold(d.Name, q.Database) })
	})
}

// startCheckLocked starts a check if it is due and not already running.
func (h *Health) startCheckLocked(
	at time.Time, t *periodicCheck, every time.Duration, what func(context.Context) error,
) {
	if t.underway || (!t.ended.IsZero() && at.Sub(t.ended) < every) {
		return
	}
	t.underway = true
	t.waited = 0
	ctx := h.runCtx
	h.checks.Go(func() {
		err := what(ctx)
		if ClassOf(err) == ClassUnreachable && !errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			err = what(ctx) // A pooled connection to the instance's previous run fails once.
		}
		if errors.Is(err, context.Canceled) {
			err = nil
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		t.underway = false
		t.waited = 0
		t.ended = clock.Now()
		t.failed = err
	})
}

// hasFaultLocked reports a fault that a failover would fix.
func (h *Health) hasFaultLocked(seen HealthInput) bool {
	if !seen.Primary || !seen.MirrorReady {
		return false
	}
	if level := Condition(h.components); level != 0 && level <= h.level {
		return true
	}
	if slices.ContainsFunc(seen.Databases, func(d DatabaseRow) bool { return isDamaged(d.State) }) {
		return true
	}
	for _, t := range h.probes {
		if t.failed != nil && isDiskFailure(t.failed) {
			return true
		}
	}
	return false
}

// isDiskFailure reports a write error that the mirror's disk would not have.
func isDiskFailure(err error) bool {
	return ClassOf(err) == ClassDisk && NumberOf(err) != errorLogFull && NumberOf(err) != errorDataFull
}

// Error numbers for a full disk or file.
const (
	errorDataFull = 1105
	errorLogFull  = 9002
)

// stallDurationLocked returns how long the instance has been failing.
func (h *Health) stallDurationLocked(seen HealthInput) time.Duration {
	most := h.faultDuration
	if h.level >= LevelSilent {
		most = max(most, h.diagnostics.waited-diagnosticsTimeout)
	}
	if seen.Primary && seen.HoldUp >= 0 {
		for _, t := range h.probes {
			most = max(most, t.waited-seen.HoldUp)
		}
	}
	if most < minStall {
		return 0
	}
	return most
}

// problemsLocked returns all warnings, including those that the agent does not act on.
func (h *Health) problemsLocked(seen HealthInput) []engine.Warning {
	list := append(databaseWarnings(seen.Databases), diagnosticWarnings(h.components)...)
	warn := func(kind *warning.Kind, text, remedy string) {
		list = append(list, kind.With(text, remedy))
	}
	if d := h.diagnostics.waited - diagnosticsTimeout; d >= minStall {
		warn(warning.DiagnosticsStalled, fmt.Sprintf("sp_server_diagnostics has not answered for %v",
			h.diagnostics.waited.Round(time.Second)), "check the host's CPU and memory, and SQL Server's error log")
	} else if err := h.diagnostics.failed; err != nil {
		warn(warning.DiagnosticsFailed, "health is not known: "+err.Error(), needsServerState)
	}
	for _, database := range h.probed {
		t := h.probes[database]
		switch {
		case t == nil || !seen.Primary:
		case t.waited-max(seen.HoldUp, 0) >= minStall:
			warn(warning.ProbeStalled, fmt.Sprintf("%s has taken no write for %v", database, t.waited.Round(time.Second)),
				"check the log disks of both hosts, and locks on witness_agent.probe")
		case t.failed != nil:
			warn(warning.ProbeFailed, "the agent's probe write failed: "+t.failed.Error(),
				"check the database's disks, and that the login may update witness_agent.probe")
		}
	}
	if err := h.counters.failed; err != nil {
		warn(warning.CountersFailed, "the queues are not known: "+err.Error(), needsServerState)
	}
	return slices.Concat(list, logWarnings(h.logs, seen.Databases), lagWarnings(h.lags, h.target))
}

const needsServerState = "check that the agent's login has VIEW SERVER STATE"
