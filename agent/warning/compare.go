package warning

// Differences between the hosts.
var (
	SettingDiffers = agent.declare("setting_differs", warning,
		"settings, plugins or installed files differ between the hosts")
	SettingIncompatible = agent.declare("setting_incompatible", critical,
		"a setting differs between the hosts so that clients or a rejoin would fail")
	LibraryMissing = agent.declare("library_missing", critical,
		"the standby lacks a library, plugin, text search file or encryption key that is in use")
)
