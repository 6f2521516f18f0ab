package warning

// UpdatesUnknown is only a notice, because an agent that is not root may never be able to read the server's libraries.
var UpdatesUnknown = sqlserver.declare("updates_unknown", notice,
	"it is unknown whether an update has replaced the server's binary or libraries")
