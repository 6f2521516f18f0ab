package warning

// The repair of a MariaDB standby.
var (
	DefinitionsDiffer = mariadb.declare("definitions_differ", warning,
		"a running standby has changed or lacks a table, view or routine, as after DDL with the binlog off").
		vary("if it lacks a table or view, or cannot read one", critical)
	DefinitionsUnchecked = mariadb.declare("definitions_unchecked", notice,
		"until a restarted standby has passed its check, the pair is not armed")
	ApplierBlocked = mariadb.declare("applier_blocked", warning,
		"a session's lock keeps a standby from applying")
	StandbyKeepsCrashing = mariadb.declare("standby_keeps_crashing", warning|notReady|noSwitchover,
		"a standby's server keeps crashing, and is not cloned automatically")
)
