package warning

// VersionUntested is about the version of a MariaDB server.
var VersionUntested = mariadb.declare("version_untested", notice,
	"the server runs a release series that only `allow_untested_version` permits")
