package warning

// The repair and the check of a MariaDB standby.
var (
	CatalogUnchecked = mariadb.declare("catalog_unchecked", notice|notReady|noSwitchover,
		"a standby has rejoined, and its tables are not compared with the primary's yet").
		vary("while the primary's agent is too old for that", notice)
	CatalogDiffers = mariadb.declare("catalog_differs", warning|notReady|noSwitchover,
		"a standby cannot read a table, or has other databases or definitions than the primary")
	ApplierBlocked = mariadb.declare("applier_blocked", warning,
		"a session's lock keeps a standby from applying")
	StandbyKeepsCrashing = mariadb.declare("standby_keeps_crashing", warning|notReady|noSwitchover,
		"a standby's server keeps crashing, and is not cloned automatically")
)
