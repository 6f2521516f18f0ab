package warning

// The results of the agent's test logins, and of the checks of what it keeps in the database.
var (
	PartnerBusy = agent.declare("partner_busy", warning,
		"the partner has no connection or WAL sender left for a new replication login").
		vary("if that is the mirror", warning|noSwitchover)
	GateRefusesClients = agent.declare("gate_refuses_clients", warning,
		"a `pg_hba.conf` rule or a MariaDB account may need no password from the gate's address")

	LockedOut = postgres.declare("login_refused", critical|notReady|noSwitchover|noRestart,
		"a `pg_hba.conf` rule, a password or the role's attributes reject the agent's login")
	LocalReplicationRefused = postgres.declare("local_replication_refused", warning|noSwitchover|noRestart,
		"the server rejects the local replication login that a rejoin needs")
	RejoinImpossible = postgres.declare("rejoin_impossible", warning,
		"the partner refuses pg_rewind, and this host cannot be cloned either").
		vary("on the primary", critical)

	AgentPrivileges = mariadb.declare("agent_privileges", warning|noSwitchover|noRestart,
		"a new session of the agent lacks a privilege")
	AgentTablesDamaged = mariadb.declare("agent_tables_damaged", warning|noSwitchover|noRestart,
		"a table in `witness_agent` is missing or altered, or has another pair's ID")
)

// PartnerError is returned by a probe that has reached the partner's server and was not refused as a standby, but has
// found something else. The kind's variant applies if the partner is the mirror.
type PartnerError struct {
	Kind         *Kind
	Text, Remedy string
}

func (e *PartnerError) Error() string { return e.Text }
