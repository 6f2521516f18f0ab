package arbiter

import (
	"github.com/witnessd/witnessd/witnessd/internal/fleet"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Slower returns by how many percent the agents of so many hosts should slow their heartbeats down. It serves only
// agents that do not read [Answer.ReportInterval].
func Slower(hosts int) int { return min(max(0, hosts-1000)/10, 1000) }

// Ask is the former name of [AdminRequest].
//
// Deprecated: use [AdminRequest].
type Ask = AdminRequest

// Live is the former name of [PairSnapshot].
//
// Deprecated: use [PairSnapshot].
type Live = PairSnapshot

// CheckNotDrained returns a refusal if one of the hosts is drained. [Term.Ask] makes this check itself.
func CheckNotDrained(l *ledger.Ledger, hosts ...pair.HostID) *pair.Refusal {
	return fleet.View{Drain: l.Drain}.CheckNotDrained(hosts...)
}

// Drained is the former name of [CheckNotDrained].
//
// Deprecated: use [CheckNotDrained].
func Drained(l *ledger.Ledger, hosts ...pair.HostID) *pair.Refusal {
	return CheckNotDrained(l, hosts...)
}

// Said is the former name of [Heartbeat.ReportAt].
//
// Deprecated: use [Heartbeat.ReportAt].
func (hb *Heartbeat) Said(i int) pair.Report { return hb.ReportAt(i) }
