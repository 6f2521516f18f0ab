package health

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
)

const (
	// overdueTimeout is how long a database may neither answer nor work before it is called hung, in the default
	// profile. It is no shorter than the limit at which hold steps down.
	overdueTimeout = 9 * time.Second

	// A host is overloaded from this many reports of a late check of a working database, until there has been none for
	// overloadResetDelay. So a single slow answer raises nothing, and the warning does not come and go.
	minOverloadReports = 2
	overloadResetDelay = 10 * time.Second

	// The time between two readings of the progress. After a longer gap, a reading only sets the baseline.
	minReadingInterval = 500 * time.Millisecond
	maxReadingInterval = 3 * time.Second
	// hungDataDelay is how long clients get to show a commit before a hung data disk makes the host hung.
	hungDataDelay = 2 * time.Second
)

// hostJudge holds the evidence about the database, and the last verdict. It is safe for concurrent use.
type hostJudge struct {
	mu          sync.Mutex
	running     bool
	run         string        // as in the last answer
	stalled     time.Duration // likewise
	silentSince lease.Instant // the first failed check since the last answer or progress; 0: none

	overloadReports int
	overloadedAt    lease.Instant // the last of them

	progress  hosthealth.ProgressTracker
	isReading bool
	readAt    lease.Instant // when the last reading began or ended

	dataHungSince lease.Instant // 0: it is not; used only by judgeHost
	verdict       hosthealth.Verdict
}

func (j *hostJudge) recordAnswer(e *lease.Observation, now lease.Instant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !e.Running || (j.run != "" && j.run != e.Run) {
		j.forgetWorkLocked()
	}
	j.running = e.Running
	j.run = e.Run
	j.stalled = e.Stalled
	j.silentSince = 0
	j.progress.AddAnswer(now.Sub(0))
}

// forgetWorkLocked drops the evidence about a run of the database that has ended.
func (j *hostJudge) forgetWorkLocked() {
	j.progress = hosthealth.ProgressTracker{}
	j.overloadReports = 0
}

// recordFailure records a health check that has failed or is late. working is as in [lease.ObservationFailed].
func (j *hostJudge) recordFailure(working bool, now lease.Instant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.silentSince == 0 || working {
		j.silentSince = now
	}
	if !working {
		return
	}
	if now.Sub(j.overloadedAt) >= overloadResetDelay {
		j.overloadReports = 0
	}
	j.running = true
	j.overloadedAt = now
	j.overloadReports++
}

// beginReading reports whether a reading of the progress may start, and whether it is the first of a series.
func (j *hostJudge) beginReading(now lease.Instant) (started, isFirst bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	since := now.Sub(j.readAt)
	if j.isReading || since < minReadingInterval {
		return false, false
	}
	isFirst = j.readAt == 0 || since > maxReadingInterval
	j.isReading = true
	j.readAt = now
	return true, isFirst
}

func (j *hostJudge) endReading(p hosthealth.Progress, stopped bool, now lease.Instant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.isReading = false
	j.readAt = now
	if stopped {
		j.forgetWorkLocked()
		return
	}
	j.progress.AddReading(p, now.Sub(0))
}

func (j *hostJudge) readProgress(now lease.Instant) hosthealth.Progress {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.progress.Progress(now.Sub(0))
}

func (j *hostJudge) collectEvidence(ctx context.Context, now lease.Instant) hosthealth.Evidence {
	j.mu.Lock()
	defer j.mu.Unlock()
	unresponsive := j.stalled
	if j.silentSince != 0 {
		unresponsive += now.Sub(j.silentSince)
	}
	return hosthealth.Evidence{
		Running: j.running, Answers: j.silentSince == 0 && j.stalled == 0,
		Overdue: unresponsive > engine.ScaleTimeout(ctx, overdueTimeout), Progress: j.progress.Progress(now.Sub(0)),
		WorksLate: j.overloadReports >= minOverloadReports && now.Sub(j.overloadedAt) < overloadResetDelay,
	}
}

// swapVerdict stores a verdict, and reports whether it differs from the last one.
func (j *hostJudge) swapVerdict(v hosthealth.Verdict) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	changed := v != j.verdict
	j.verdict = v
	return changed
}

func (j *hostJudge) readVerdict() hosthealth.Verdict {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.verdict
}

func (j *hostJudge) listWarnings() []lease.Warning {
	if j.readVerdict().State != hosthealth.Overloaded {
		return nil
	}
	return []lease.Warning{warning.Overloaded.With(
		"the database is overloaded: it works, but is slow to answer. It keeps running, because the load would follow "+
			"a failover",
		"reduce the number of active sessions, and check the host's CPU and memory")}
}

// judgeHost posts the verdict on this host if it has changed. It runs when a health check ends or is late, so it needs
// no wakeup of its own. Calls do not overlap, and must not wait for a disk.
func (m *Monitor) judgeHost(ctx context.Context) {
	now := m.o.Clock()
	e := m.judge.collectEvidence(m.WithTimeouts(ctx), now)
	m.host.Sample(ctx, now, &e)
	e.DataHung = m.confirmDataHung(ctx, e.DataHung, now)
	if v := hosthealth.Judge(e); m.judge.swapVerdict(v) {
		m.o.Post(lease.HealthJudged{Verdict: v})
	}
}

// confirmDataHung watches for clients' commits while the data disk hangs, and reports the hang once they have had time
// to show. Health checks may be on time meanwhile, because they read no page.
func (m *Monitor) confirmDataHung(ctx context.Context, isHung bool, now lease.Instant) bool {
	j := &m.judge
	if !isHung || m.progress == nil {
		j.dataHungSince = 0
		return isHung
	}
	if j.dataHungSince == 0 {
		j.dataHungSince = now
	}
	m.startProgressReading(ctx)
	return now.Sub(j.dataHungSince) >= hungDataDelay
}
