package pgconf

import (
	"regexp"
	"slices"
	"strings"
)

var listElement = regexp.MustCompile(`"(?:[^"]|"")*"|[^,\s][^,]*`)

// SplitList returns the elements of a list of addresses or directories.
func SplitList(list string) []string {
	elements := listElement.FindAllString(list, -1)
	for i, element := range elements {
		elements[i] = strings.TrimSpace(element)
		if quoted, ok := strings.CutPrefix(element, `"`); ok {
			elements[i] = strings.ReplaceAll(strings.TrimSuffix(quoted, `"`), `""`, `"`)
		}
	}
	return elements
}

// IsListenSetting reports whether a setting determines where the server listens.
func IsListenSetting(name string) bool {
	return name == "listen_addresses" || name == "port" || name == "unix_socket_directories"
}

// IsHostSetting reports whether a setting describes a host's addresses, paths or log destinations, so that the
// partner's value does not apply.
func IsHostSetting(name string) bool {
	return IsListenSetting(name) || strings.HasPrefix(name, "syslog_") || slices.Contains([]string{
		"unix_socket_group", "unix_socket_permissions", "data_directory", "hba_file", "ident_file", "external_pid_file",
		"cluster_name", "log_destination", "logging_collector", "log_directory", "log_filename", "log_file_mode",
		"log_rotation_age", "log_rotation_size", "log_truncate_on_rotation",
	}, name)
}
