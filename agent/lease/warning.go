package lease

import "strings"

// Severity ranks warnings.
type Severity int

// The severities, from the least to the most severe.
const (
	// SeverityNotice is information: nothing is wrong with the host.
	SeverityNotice Severity = iota + 1
	// SeverityWarning should be fixed, but a failover would work.
	SeverityWarning
	// SeverityCritical means that a failover would fail, lose acknowledged data or lock clients out.
	SeverityCritical
)

// String returns the label that metrics and logs use.
func (s Severity) String() string {
	switch s {
	case SeverityNotice:
		return "notice"
	case SeverityCritical:
		return "critical"
	default:
		return "warning"
	}
}

// Warning is one thing that an operator should fix. Only [Observation.Promotable] and a known loss of rows
// prevent the failover of a lost primary.
type Warning struct {
	// Code identifies the kind of problem, in snake_case. It becomes a metric label, so it is stable across releases
	// and contains no names or numbers from the database.
	Code     string
	Severity Severity
	Text     string // what is wrong and what follows from it
	Remedy   string // what to do, in words; may be empty
	// Command is a shell command or statement that fixes the problem and can be copied as it is; may be empty.
	Command string
	// CommandHost is where Command must run; empty if it runs anywhere.
	CommandHost string

	// NotReady means that the pair has not been shown to survive the loss of a host.
	NotReady bool
	// BlocksSwitchover means that a healthy primary must not be stopped for a planned change of roles.
	BlocksSwitchover bool
	// BlocksRestart means that this host's database would not start again, so it must not be restarted.
	BlocksRestart bool
}

// failsPromotion reports whether a warning comes from the dry run of a promotion's required step.
func failsPromotion(w Warning) bool { return w.NotReady && strings.HasPrefix(w.Code, "promote_") }

// JoinWarnings returns the warnings with their remedies as one line, for logs and for EngineState.warning.
func JoinWarnings(list []Warning) string {
	var parts []string
	for _, w := range list {
		text := w.Text
		if w.Remedy != "" {
			text += "; " + w.Remedy
		}
		// Clients of 0.5.0 parse this exact form to find the command.
		switch {
		case w.Command != "" && w.CommandHost != "":
			text += " (mend: on " + w.CommandHost + ": " + w.Command + ")"
		case w.Command != "":
			text += " (mend: " + w.Command + ")"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, "; ")
}
