package warning

// RelayPurgeFailed is about the relay log of a MariaDB mirror.
var RelayPurgeFailed = mariadb.declare("relay_purge_failed", warning,
	"the agent cannot remove a mirror's applied relay log files")
