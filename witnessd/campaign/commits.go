package campaign

import (
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// CommitReleaseTimeout is for how long an asynchronous drain keeps commits released after it has succeeded. Its
// pairs cannot fail over meanwhile, and a drain that lasts for days, or is forgotten, must not keep them so. Afterwards
// a host that is switched off hard stalls commits for the mirror timeout; an orderly shutdown still does not.
const CommitReleaseTimeout = time.Hour

// maxClockSkew is how far a leader's wall clock may be behind the end of a drain. One that is further behind, for
// instance because it was set back, would keep the pairs exposed for that much longer, so they arm again.
const maxClockSkew = 5 * time.Minute

func (c Campaign) isAsynchronousDrain() bool { return c.Kind == Drain && !c.KeepSynchronous }

// CommitsReleasedUntil returns when pairs arm again after a successful drain that has released commits, in wall-clock
// milliseconds; 0 for any other campaign. No guarantee rests on that clock: the primary exposes and arms by rule R8.
func (c Campaign) CommitsReleasedUntil() int64 {
	if !c.isAsynchronousDrain() || c.UnderWay() || !c.Outcome.Done {
		return 0
	}
	return c.Outcome.Ended + CommitReleaseTimeout.Milliseconds()
}

// ReleasesCommits reports whether commits should not wait for the mirrors on the campaign's hosts at a wall-clock time.
// A drain that has failed did not allow anybody to switch a host off, so it costs no protection.
func (c Campaign) ReleasesCommits(wall int64) bool {
	if c.isAsynchronousDrain() && c.UnderWay() {
		return true
	}
	until := c.CommitsReleasedUntil()
	return wall < until && until-wall <= (CommitReleaseTimeout+maxClockSkew).Milliseconds()
}

// waitingCommits returns a risk for each pair whose commits still wait for a mirror on a host of the drain.
func (c Campaign) waitingCommits(s FleetView) (risks []Step) {
	for _, p := range s.Pairs {
		r := p.Record
		if slices.Contains(c.Hosts, r.Mirror) && pair.AwaitsCommitRelease(r, p.Watch, s.Now) {
			risks = append(risks, Step{Pair: r.ID, Host: r.Primary, State: Left, Reason: ReasonNotSafe,
				Detail: fmt.Sprintf("commits on %s still wait for %s", r.Primary, r.Mirror)})
		}
	}
	return risks
}
