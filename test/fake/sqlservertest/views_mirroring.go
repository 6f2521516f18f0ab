package sqlservertest

import (
	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// mirroringView returns a row for every mirrored database that can be opened, or is a mirror: the view's columns are
// NULL for the others.
func mirroringView(i *run) tds.Result {
	type M = model.Mirroring
	// read before the states, so that an ONLINE database never shows the effects of its failure.
	sessions := i.model.Mirroring()
	states := map[string]string{}
	for _, d := range i.allDatabases() {
		states[d.Name] = d.State
	}
	var rows []M
	for _, m := range sessions {
		accessible := states[m.Database] == "ONLINE" || states[m.Database] == "RESTORING"
		if m.GUID != "" && (accessible || i.model.Options().Behavior.ShowInaccessibleSession) {
			rows = append(rows, m)
		}
	}
	return view(rows,
		field[M]{"d.name", tds.Text, func(m M) any { return m.Database }},
		field[M]{"d.database_id", tds.Int, func(m M) any { return int64(m.ID) }},
		field[M]{"d.state_desc", tds.Text, func(m M) any { return states[m.Database] }},
		field[M]{"m.mirroring_guid", tds.GUID, func(m M) any { return m.GUID }},
		field[M]{"m.mirroring_state_desc", tds.Text, func(m M) any { return m.Desc }},
		field[M]{"m.mirroring_role_desc", tds.Text, func(m M) any { return m.RoleDesc }},
		field[M]{"m.mirroring_role_sequence", tds.Int, func(m M) any { return int64(m.RoleSequence) }},
		field[M]{"m.mirroring_safety_level_desc", tds.Text, func(m M) any { return m.SafetyDesc }},
		field[M]{"m.mirroring_safety_sequence", tds.Int, func(m M) any { return int64(m.SafetySequence) }},
		field[M]{"m.mirroring_partner_name", tds.Text, func(m M) any { return orNull(m.Partner) }},
		field[M]{"m.mirroring_partner_instance", tds.Text, func(m M) any { return orNull(m.PartnerInstance) }},
		field[M]{"m.mirroring_witness_name", tds.Text, func(m M) any { return orNull(m.Witness) }},
		field[M]{"m.mirroring_witness_state_desc", tds.Text, func(m M) any {
			if m.Witness == "" {
				return nil
			}
			return m.WitnessStateDesc
		}},
		field[M]{"m.mirroring_failover_lsn", tds.Numeric, func(m M) any { return numericLSN(m.FailoverLSN) }},
		field[M]{"m.mirroring_end_of_log_lsn", tds.Numeric, func(m M) any { return numericLSN(m.EndOfLog) }},
		field[M]{"m.mirroring_connection_timeout", tds.Int, func(m M) any { return int64(m.Timeout) }},
	)
}
