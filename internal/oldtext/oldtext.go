// Package oldtext is the only code that parses the product's own sentences. It recovers what earlier releases stated
// only as text, for their stored events and for responses of their nodes. The patterns are those releases' wording.
package oldtext

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// ProcedureKind returns the number of the kind of procedure that an event's text names, or 0.
func ProcedureKind(eventKind, text string) int {
	if !strings.HasPrefix(eventKind, "PROCEDURE_") {
		return 0
	}
	return 1 + slices.IndexFunc([]string{
		"failover", "switchover", "forced failover", "reinstate", "remove", "restart", "mirror exchange",
		"forced promotion", "site failover", "reclone", "upgrade",
	}, func(name string) bool { return strings.HasPrefix(text, name) })
}

// Reason returns the reason code that an event's text implies, or "".
func Reason(eventKind, text string) string {
	if eventKind == "PROMOTED" && strings.Contains(text, "released epoch") {
		return "EPOCH_RELEASED"
	}
	return ""
}

// Impact returns the part of an event's text that states downtime and loss, or "".
func Impact(text string) string {
	if i := strings.Index(text, "clients were "); i >= 0 {
		return text[i:]
	}
	return ""
}

// Reword returns a stored text in today's terms: mode manual is called paused.
func Reword(eventKind, text string) string {
	if rest, paused := strings.CutPrefix(text, "mode is now manual"); paused && eventKind == "MODE_CHANGED" {
		return "mode is now paused" + rest
	}
	switch eventKind {
	case "EXPOSED":
		return strings.Replace(text, " serves alone: ", " runs without a synchronous standby: ", 1)
	case "PRIMARY_DOWN":
		return strings.Replace(text, "; no failover: pair is exposed: ", "; no failover, because ", 1)
	case "PROMOTED", "REINSTATED", "REMOVED", "WOULD_FAIL_OVER", "PROCEDURE_STEPPED", "PROCEDURE_DONE",
		"PROCEDURE_FAILED", "DRILL_STEPPED", "DRILL_FAILED", "CAMPAIGN_FAILED":
		return Plain(text)
	}
	return text // Other kinds may quote a user's reason, a setting or the output of a script.
}

// Plain replaces the protocol's terms in a text of the witness. Nodes still write some of them, because all releases
// must derive the same history from the Raft log. A user's reason, and whatever follows it, stays as it is.
func Plain(text string) string {
	if !strings.Contains(text, "release") && !strings.Contains(text, "right") {
		return text // lists call this for thousands of pairs
	}
	end := len(text)
	for _, beforeReason := range []string{"canceled by ", " is drained (", " replaced by replica "} {
		if i := strings.Index(text[:end], beforeReason); i >= 0 {
			end = i
		}
	}
	return strings.NewReplacer(
		" released epoch ", " stepped down in epoch ",
		" was released and ", " was ended by its primary and ",
		" was released while ", " was ended by its primary while ",
		"step release", "step demote",
		": release (", ": demote (",
		"right is sole", "pair is exposed",
		"right is leased", "replication is synchronous",
		" (right: sole)", "",
	).Replace(text[:end]) + text[end:]
}

// HostError rewords an agent's error, which begins with the operation that failed. Older agents name it twice.
func HostError(text string) string {
	operation, rest, _ := strings.Cut(text, ": ")
	if strings.HasPrefix(rest, operation+":") || strings.HasPrefix(rest, operation+" ") {
		text = "cannot " + rest
	}
	for _, words := range [][2]string{
		{"follow ", "replicate from "},
		{"promote: step start_server: start the server:", "start the database:"},
		{"release commits:", "turn synchronous replication off:"},
		{"hold commits:", "turn synchronous replication on:"},
	} {
		if cause, ok := strings.CutPrefix(strings.TrimPrefix(text, "cannot "), words[0]); ok {
			return "cannot " + words[1] + cause
		}
	}
	return text
}

// TrimTitle returns a stored text without the title that it begins with.
func TrimTitle(text, title string) string { return strings.TrimPrefix(text, title+": ") }

// ProgressKey reduces a step such as "clone 45 % (1.2 of 2.6 GB, ...)" to its name and progress in tenths. Agents
// report their progress only in this form.
func ProgressKey(step string) string {
	name, rest, _ := strings.Cut(step, " ")
	percent, _, found := strings.Cut(rest, " %")
	if n, err := strconv.Atoi(percent); err == nil && found {
		return fmt.Sprintf("%s %d", name, n/10)
	}
	return name
}
