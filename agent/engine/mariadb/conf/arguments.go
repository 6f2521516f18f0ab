package conf

import (
	"slices"
	"strings"
)

// LongOptions returns the long options of a command line, with "--name value" joined into "--name=value".
func LongOptions(args []string) (options []string) {
	for i, arg := range args {
		if !strings.HasPrefix(arg, "--") {
			continue
		}
		if !strings.Contains(arg, "=") && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			arg += "=" + args[i+1]
		}
		options = append(options, arg)
	}
	return options
}

// ParseArguments is ParseOptions for a command line.
func ParseArguments(args []string) map[string]string {
	return ParseOptions(strings.Join(LongOptions(args), "\n"))
}

// IsLasting reports whether an option on an adopted server's command line should apply to later starts too. Options
// that the agent controls do not, nor those of a repair.
func IsLasting(name string) bool {
	if slices.Contains([]string{"bind_address", "log_error", "log_bin", "relay_log", "extra_port"}, name) {
		return true
	}
	for _, prefix := range []string{"", "skip_", "disable_", "enable_"} {
		if slices.Contains(managedSettings(), strings.TrimPrefix(name, prefix)) {
			return false
		}
	}
	return !slices.ContainsFunc([]string{
		"defaults_", "no_defaults", "wsrep_", "init_file", "skip_grant", "innodb_force_recovery", "tc_heuristic",
		"replicate_",
	}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
