package ledger

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// levelOutages is the format level that adds costs for outages without a failover, and costs as JSON in events.
const levelOutages = 5

// measuredCost returns the cost that a command has completed, as JSON, or "". The hash chain covers the result,
// so every release must produce the same bytes, and below levelOutages it is always empty.
func (s *state) measuredCost(before, after pair.Record) string {
	c := after.Cost
	if s.level < levelOutages || c == nil || c == before.Cost || !c.Served {
		return ""
	}
	kind := "outage"
	if c.Procedure != "" {
		kind = c.Kind.String()
	}
	unexamined := ""
	if c.Former != "" && !c.Examined && !c.LossMore {
		unexamined = `,"unexamined":true`
	}
	return fmt.Sprintf(`{"kind":%q,"outage_ms":%d,"outage_more":%t,"loss_ms":%d,"loss_more":%t,"rto_ms":%d,"rpo_ms":%d%s}`,
		kind, c.Outage.Milliseconds(), c.OutageMore, c.Loss.Milliseconds(), c.LossMore, after.Policy.RTO.Milliseconds(),
		after.Policy.RPO.Milliseconds(), unexamined)
}

// endsIncident reports whether a fact ends a failover, an outage, a break glass or a drill, corrects a failover's
// loss, or moves or withholds a cluster's vote.
func endsIncident(e *Event) bool {
	switch e.Fact.Kind {
	case pair.FactOutage, pair.FactBreakGlass, pair.FactDrillDone, pair.FactDrillFailed,
		cluster.FactVoteMoved, cluster.FactNoVote, cluster.FactForced:
		return true
	case pair.FactCommitsSaved:
		return e.Asked.Request != "" // it corrects a cost
	case pair.FactProcedureDone, pair.FactProcedureFailed:
		kinds := []pair.ProcedureKind{pair.KindFailover, pair.KindForced, pair.KindForcedReplica, pair.KindSiteFailover}
		named := pair.ProcedureKind(protocol.StoredProcedureKind(string(e.Fact.Kind), e.Fact.Cause))
		return slices.Contains(kinds, cmp.Or(e.Fact.ProcedureKind, named))
	default:
		return false
	}
}
