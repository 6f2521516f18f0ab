package leader

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	// refreshRetryInterval is how often an operator's request checks whether the hosts' reports have arrived.
	refreshRetryInterval = 50 * time.Millisecond
	// readRefreshTimeout bounds that wait for a read. A host that has not answered is shown with its report's age.
	readRefreshTimeout = 500 * time.Millisecond
	// oldReportTimeout replaces it while a member's report is older than a lease. With the default lease, a lost host
	// becomes unreachable in that time. It must stay below the 3 s after which witnessctl gives up a silent stream.
	oldReportTimeout = 2500 * time.Millisecond
)

// errReportsPending is the reply of a request that waits for reports, or for a cluster's pending change. It does not
// leave the package.
var errReportsPending = errors.New("waiting for the hosts' reports")

// refreshReports reports whether the pair's reports are current, and asks its hosts for new ones if not.
func (t *Term) refreshReports(ps *pairState) bool {
	if ps.watch.ReportsCurrent(*ps.record, t.now) {
		return true
	}
	t.stepPair(ps, pair.Refresh{})
	return false
}

// chooseReadTimeout returns how long a read waits for reports. If both hosts are lost at once, neither reports that,
// and their reports of up to an interval ago would show the pair as ready.
func (t *Term) chooseReadTimeout(ps *pairState) time.Duration {
	r := *ps.record
	for _, m := range r.Members {
		if _, age, _ := ps.watch.SeenOf(r, m.Host, t.now); age > r.Policy.Lease && ps.watch.Fresh(r, m.Host, t.now) {
			return oldReportTimeout
		}
	}
	return readRefreshTimeout
}

// runWithFreshReports repeats a request for as long as it waits for reports.
func (t *Term) runWithFreshReports(ctx context.Context, handle func(*adminCall)) (adminResult, error) {
	for {
		r, err := t.runConfirmed(ctx, handle)
		if !errors.Is(err, errReportsPending) {
			return r, err
		}
		select {
		case <-time.After(refreshRetryInterval):
		case <-ctx.Done():
			return r, &pair.Refusal{Reason: ReasonGivenUp, Do: "try again",
				Detail: "the request timed out while the witness waited for both hosts to report; nothing was changed"}
		}
	}
}
