package tsql

import "strconv"

// SetPartner names the other partner's endpoint, TCP://host:port. Run it on the mirror first, then on the principal.
func SetPartner(database, endpointURL string) Statement {
	return alterDatabase(database, "PARTNER = "+Literal(endpointURL))
}

// PartnerTimeout sets how long a partner may be unresponsive before it counts as lost. Run it on the principal.
// SQL Server uses 5 seconds for anything less.
func PartnerTimeout(database string, seconds int) Statement {
	return alterDatabase(database, "PARTNER TIMEOUT "+strconv.Itoa(seconds))
}

// PartnerSuspend pauses a mirroring session.
func PartnerSuspend(database string) Statement { return alterDatabase(database, "PARTNER SUSPEND") }

// PartnerOff removes a mirroring session, also on a connected partner. It fails with error 1416 if there is none.
func PartnerOff(database string) Statement { return alterDatabase(database, "PARTNER OFF") }

// SafetyOff makes a session asynchronous. Run it on the principal. Standard edition refuses it with error 1473.
func SafetyOff(database string) Statement { return alterDatabase(database, "PARTNER SAFETY OFF") }

// WitnessedDatabases returns database_name for each session of which the instance is the witness.
func WitnessedDatabases() Statement {
	return statement("SELECT database_name FROM sys.database_mirroring_witnesses")
}
