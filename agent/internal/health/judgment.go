package health

import (
	"context"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/internal/timeouts"
	"github.com/witnessd/witnessd/internal/hosthealth"
)

// overdueTimeout is how long a database may neither answer nor work before it is called hung, in the default profile.
// It is no shorter than the limit at which hold steps down.
const overdueTimeout = 9 * time.Second

// hostJudge holds the evidence about the database, and the last verdict. It is safe for concurrent use.
type hostJudge struct {
	mu          sync.Mutex
	running     bool
	stalled     time.Duration // as in the last answer
	silentSince hold.Instant  // the first failed check since the last answer or progress; 0: none
	progress    hosthealth.ProgressTracker
	verdict     hosthealth.Verdict
}

func (j *hostJudge) recordAnswer(e *hold.Observation, now hold.Instant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.running, j.stalled, j.silentSince = e.Running, e.Stalled, 0
	j.progress.AddAnswer(now.Sub(0))
}

func (j *hostJudge) recordSilence(now hold.Instant) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.silentSince == 0 {
		j.silentSince = now
	}
}

func (j *hostJudge) collectEvidence(ctx context.Context, now hold.Instant) hosthealth.Evidence {
	j.mu.Lock()
	defer j.mu.Unlock()
	unresponsive := j.stalled
	if j.silentSince != 0 {
		unresponsive += now.Sub(j.silentSince)
	}
	return hosthealth.Evidence{
		Running: j.running, Answers: j.silentSince == 0 && j.stalled == 0,
		Overdue: unresponsive > timeouts.Scale(ctx, overdueTimeout), Progress: j.progress.Progress(now.Sub(0)),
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

// judgeHost posts the verdict on this host if it has changed. It runs when a health check ends or times out, so it needs
// no wakeup of its own. Calls do not overlap, and must not wait for a disk.
func (m *Monitor) judgeHost(ctx context.Context) {
	now := m.o.Clock()
	e := m.judge.collectEvidence(m.WithTimeouts(ctx), now)
	m.host.Sample(ctx, now, &e)
	if v := hosthealth.Judge(e); m.judge.swapVerdict(v) {
		m.o.Post(hold.HealthJudged{Verdict: v})
	}
}
