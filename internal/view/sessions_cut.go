package view

import (
	"fmt"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// SessionsCut returns a line with the client sessions that a finished switchover or restart has cut. It returns "" for
// other procedures, and for engines that never count sessions.
func SessionsCut(p *witnessv1.Pair, o *witnessv1.Outcome) string {
	q := o.GetProcedure()
	engine := primaryEngine(p)
	planned := q.GetKind() == witnessv1.ProcedureKind_PROCEDURE_KIND_SWITCHOVER // A rolling restart ends as one.
	if !o.GetDone() || !planned || (engine != enginePostgres && engine != engineMariaDB) {
		return ""
	}
	for _, h := range AllHosts(p) {
		switch cut := h.GetReport().GetSessionsCut(); {
		case cut == nil || cut.GetEpoch() != q.GetEpoch():
		case cut.GetSessions() == 0:
			return "sessions cut: 0\n"
		default:
			return fmt.Sprintf("sessions cut: %d (%d in a transaction)\n", cut.GetSessions(), cut.GetBusy())
		}
	}
	return "sessions cut: unknown (the old primary has reported no count)\n"
}
