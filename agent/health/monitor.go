package health

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

// Options are what the checks of one database depend on.
type Options struct {
	Engine      engine.Engine
	Clock       func() lease.Instant
	Log         *slog.Logger
	Certificate *certificate.Own
	StateDir    string
	File        state.EpochFile
	Limits      hosthealth.Limits
	// Dial opens a connection to the partner's database. If it is nil, TCP is used.
	Dial dialFunc
	// Password fetches the replication password from a partner's agent.
	Password passwordFunc
	// ServerCertificate fetches the certificates of a partner's database from its agent.
	ServerCertificate func(ctx context.Context, host, pair string) ([]byte, error)
	// Post sends an event to the loop.
	Post func(lease.Event)
	// OnChange is called from the background when there is something new to report.
	OnChange func()
}

// Monitor watches one database. The loop owns it, unless a method says otherwise.
type Monitor struct {
	o       Options
	running sync.WaitGroup

	// These are shared with the goroutines of health checks and operations.
	checks   checkOrder
	lag      lagMeter
	standing standingWarnings
	judge    hostJudge
	step     atomic.Pointer[string]
	cameUp   atomic.Int64  // lease.Instant of the last successful promote or follow; 0: none
	lease    atomic.Int64  // the pair's lease duration, for WithTimeouts
	mayIdle  atomic.Bool   // health checks may slow down; see minChecksPerTimeout
	unpaired atomic.Bool   // the engine keeps no connection, see engine.PairAware
	beats    chan struct{} // triggers a health check with each heartbeat
	paired   chan struct{} // triggers a health check when the instance joins a pair
	disk     *stateDisk
	reach    *partnerProbe
	host     *hostSampler

	progress    engine.ProgressReader // nil if the engine is none
	otherChecks atomic.Int32          // calls of Observe in progress

	lastResult atomic.Pointer[error] // of the latest operation

	lastSeen lease.Observation
	systemID string // the last one seen
	replay   replayLag
	warnings hostWarnings
	risks    riskFilter
}

// New returns a monitor that has checked nothing yet.
func New(o Options) *Monitor {
	m := &Monitor{
		o: o, beats: make(chan struct{}, 1), paired: make(chan struct{}, 1),
		reach: newPartnerProbe(o), host: newHostSampler(o, o.Limits),
	}
	m.disk = &stateDisk{
		dir: o.StateDir, checkSave: o.File.CheckSave, checkSync: o.File.CheckSync, spawn: m.running.Go, clock: o.Clock,
	}
	m.progress, _ = o.Engine.(engine.ProgressReader)
	m.warnings = hostWarnings{log: o.Log, reach: m.reach, certificate: o.Certificate, stateDisk: m.disk}
	return m
}

// Start runs the checks until ctx is canceled.
func (m *Monitor) Start(ctx context.Context) {
	m.running.Go(func() {
		defer m.host.close()
		m.runHealthChecks(ctx)
	})
	m.running.Go(func() { m.reach.run(ctx) })
}

// Wait returns when all checks have ended.
func (m *Monitor) Wait() { m.running.Wait() }

// SetLease sets the pair's lease duration, which scales the timeouts of checks.
func (m *Monitor) SetLease(lease time.Duration) { m.lease.Store(int64(lease)) }

// SetPaired tells an [engine.PairAware] engine whether the instance is in a pair. Without one, it is polled less often.
func (m *Monitor) SetPaired(paired bool) {
	m.judge.swapVerdict(hosthealth.Verdict{}) // A new pair's state has no verdict yet.
	if !paired {
		m.replay = replayLag{}
	}
	aware, ok := m.o.Engine.(engine.PairAware)
	if !ok {
		return
	}
	aware.SetPaired(paired)
	if m.unpaired.Swap(!paired) && paired {
		select {
		case m.paired <- struct{}{}:
		default:
		}
	}
}

// NoteHeartbeat lets an idle database be polled with the heartbeats, which are sent every interval.
func (m *Monitor) NoteHeartbeat(interval, mirrorTimeout time.Duration) {
	m.mayIdle.Store(interval >= probeInterval && mirrorTimeout >= minChecksPerTimeout*min(interval, idleInterval))
	select {
	case m.beats <- struct{}{}:
	default:
	}
}

// RecordObservation saves the result of a health check, which is reported even without a pair.
func (m *Monitor) RecordObservation(e lease.Observation) {
	m.lastSeen = e
	m.warnings.healthError = ""
	m.systemID = cmp.Or(e.SystemID, m.systemID)
}

// RecordFailure saves the error of a health check.
func (m *Monitor) RecordFailure(text string) { m.warnings.healthError = text }

// LastSeen returns the last successful health check, which the caller must not change. It is zero before the first.
func (m *Monitor) LastSeen() *lease.Observation { return &m.lastSeen }

// LastError returns the error of the latest health check, or "" if that succeeded.
func (m *Monitor) LastError() string { return m.warnings.healthError }

// SystemID returns the system identifier that the database last reported.
func (m *Monitor) SystemID() string { return m.systemID }

// WorstSync returns the duration of the slowest recent write to the state disk.
func (m *Monitor) WorstSync(now lease.Instant) time.Duration { return m.disk.readWorstSync(now) }

// SetStep records the progress of a long operation; "" ends it. It is safe for concurrent use.
func (m *Monitor) SetStep(text string) { m.step.Store(&text) }

// Step returns what SetStep has recorded. It is safe for concurrent use.
func (m *Monitor) Step() string {
	if text := m.step.Load(); text != nil {
		return *text
	}
	return ""
}

// NoteRoleChange records that a promotion or a rejoin has succeeded. It is safe for concurrent use.
func (m *Monitor) NoteRoleChange() { m.cameUp.Store(int64(m.o.Clock())) }

// UpdateInput is what the rest of the agent contributes to an update.
type UpdateInput struct {
	PartnerServes bool            // it has reported that within the last lease
	Fence         []lease.Warning // about the fence level
	Findings      []warning.Finding
}

// Update must follow every event. It reports whether the warnings have changed.
func (m *Monitor) Update(ctx context.Context, s *lease.State, st lease.Status, in UpdateInput, now lease.Instant) bool {
	m.reach.setTarget(m.chooseReachTarget(&s.File, st, in.PartnerServes))
	m.warnings.fence, m.warnings.repair = in.Fence, m.findRepairWarnings(s, in.PartnerServes)
	m.host.setPartner(s.File.Peer.ServiceAddress)
	m.warnings.sick = slices.Concat(m.host.listWarnings(s), m.judge.listWarnings())
	m.warnings.risks = m.risks.selectLasting(in.Findings, s.File.Timing.Scale(riskDelay), now)
	m.warnings.mirror = findMirrorWarnings(s, now)
	return m.warnings.refreshWarnings(m.WithTimeouts(ctx), s.File.Pair != "", &m.lastSeen, s.Started, now)
}

// WithWarnings returns an observation with the agent's own warnings added.
func (m *Monitor) WithWarnings(e lease.Observation) lease.Observation {
	return m.warnings.withWarnings(e)
}

// WithRisks is WithWarnings for local display, where the list also has the risks.
func (m *Monitor) WithRisks(e lease.Observation) lease.Observation { return m.warnings.withRisks(e) }

// Risks returns the findings that have lasted, the most severe first.
func (m *Monitor) Risks() []lease.Warning { return m.warnings.risks }
