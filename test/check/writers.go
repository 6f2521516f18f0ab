package check

import (
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/workload"
)

// fastestReturn is a lower bound on the time for a failover and a failback.
const fastestReturn = 300 * time.Millisecond

// checkWriters requires one primary at a time. A late response is only a matter of timing, because the client itself
// may have been slow to read it. If its commit is missing, that is a loss.
func (j *judge) checkWriters() {
	certain, late := FindOutOfTurn(j.ops, j.Primaries)
	j.result.OutOfTurn = len(certain)
	j.addOps(Safety, "split brain; responses of a host that was not the primary", certain)
	if !j.SlowLinks {
		j.addOps(Timing, "responses of a former primary that arrived after its successor's first", late)
	}
}

// turns follows the primary of one database through the responses.
type turns struct {
	host      string
	since     time.Time            // its first response
	primaries []string             // the hosts whose turns are still to come; nil: unknown
	lastStart map[string]time.Time // of a request that each host has answered in its turn
	// lastCommit is the start of the newest commit that each host has acknowledged in its turn.
	lastCommit map[string]time.Time
}

// FindOutOfTurn returns the responses that a host gave as a primary during another's turn. The late ones had been
// requested before that turn began. primaries is as in [History].
//
// It ignores a response if its host went on to commit later requests in its turn. The fence had no reason to hold that
// response back, and TCP delivers it up to two minutes after a cut between the client and the host.
func FindOutOfTurn(ops []workload.Op, primaries []string) (certain, late []workload.Op) {
	databases := map[int]*turns{}
	for _, op := range sortByEnd(ops) {
		if op.Outcome != workload.OK || op.Standby {
			continue
		}
		t := databases[op.Database]
		if t == nil {
			t = &turns{primaries: primaries, lastStart: map[string]time.Time{}, lastCommit: map[string]time.Time{}}
			databases[op.Database] = t
		}
		last, former := t.lastStart[op.Host]
		switch next := slices.Index(t.primaries, op.Host); {
		case op.Host == t.host:
		case op.Start.Before(t.lastCommit[op.Host]):
			continue
		case former && op.Start.Before(t.since):
			late = append(late, op)
			continue
		case primaries != nil && next < 0, former && op.End.Sub(last) < fastestReturn:
			certain = append(certain, op)
			continue
		default:
			t.host, t.since, t.primaries = op.Host, op.End, t.primaries[next+1:]
		}
		t.lastStart[op.Host] = op.Start
		if op.IsAcknowledged() && !op.Canceled && op.Start.After(t.lastCommit[op.Host]) {
			t.lastCommit[op.Host] = op.Start
		}
	}
	return certain, late
}
