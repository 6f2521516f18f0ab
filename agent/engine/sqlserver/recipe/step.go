// Package recipe writes the steps that an administrator runs to prepare SQL Server for a pair. It is pure: doctor and
// setup print the steps, and nothing here connects to a server.
package recipe

import (
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// Step is a statement, a shell command or an instruction in words. Exactly one of SQL, Command and Note is set.
type Step struct {
	On      string // the instance's name; may be empty for a Note
	SQL     string
	Command string
	Windows bool // Command is for PowerShell
	Note    string
}

// Run returns the steps that run statements on an instance. Secrets in them are hidden.
func Run(on string, statements ...tsql.Statement) []Step {
	steps := make([]Step, len(statements))
	for i, s := range statements {
		steps[i] = Step{On: on, SQL: s.String()}
	}
	return steps
}

// RunOwn returns the step that runs one of the agent's own statements by hand.
func RunOwn(on string, s sqlserver.Statement) []Step { return []Step{{On: on, SQL: s.Text()}} }

// Shell returns the steps that run commands on an instance's host.
func Shell(on string, windows bool, commands ...string) []Step {
	steps := make([]Step, len(commands))
	for i, command := range commands {
		steps[i] = Step{On: on, Command: command, Windows: windows}
	}
	return steps
}

// Note returns an instruction in words.
func Note(text string) []Step { return []Step{{Note: text}} }

func (s Step) shell() string {
	if s.Windows {
		return "in PowerShell as administrator"
	}
	return "as root"
}

// Lines formats steps as a remedy, one line each.
func Lines(steps []Step) string {
	lines := make([]string, len(steps))
	for i, s := range steps {
		switch {
		case s.SQL != "":
			lines[i] = "on " + s.On + ": " + s.SQL + ";"
		case s.Command != "":
			lines[i] = "on " + s.On + ", " + s.shell() + ": " + s.Command
		default:
			lines[i] = s.Note
		}
	}
	return strings.Join(lines, "\n")
}

// Script formats steps as T-SQL with one paragraph for each run of consecutive steps on one instance. Commands
// and notes are comments.
func Script(steps []Step) string {
	var b strings.Builder
	heading := ""
	for i, s := range steps {
		if s.Note != "" {
			if i > 0 && steps[i-1].Note == "" {
				b.WriteString("\n")
			}
			b.WriteString(commentOut(s.Note))
			heading = ""
			continue
		}
		next := "On " + s.On + ":"
		line := wrapStatement(s.SQL) + ";\n"
		if s.Command != "" {
			next = "On " + s.On + ", " + s.shell() + ":"
			line = commentOut("  " + s.Command)
		}
		if next != heading {
			heading = next
			b.WriteString(commentOut(heading))
		}
		b.WriteString(line)
	}
	return b.String()
}

// commentOut keeps every line of a text inside a comment, also if a name in it contains a line break.
func commentOut(text string) string {
	return "-- " + strings.NewReplacer("\n", "\n-- ", "\r", "\n-- ").Replace(text) + "\n"
}

// wrapStatement breaks a long statement into lines after commas and before FOR DATABASE, never inside a name or a
// string.
func wrapStatement(sql string) string {
	const width = 116
	var pieces []string
	var closing byte
	start := 0
	for i := 0; i < len(sql); i++ {
		switch c := sql[i]; {
		case closing != 0 && c == closing && i+1 < len(sql) && sql[i+1] == closing:
			i++ // doubled, so it is part of the name
		case closing != 0:
			if c == closing {
				closing = 0
			}
		case c == '[':
			closing = ']'
		case c == '\'':
			closing = '\''
		case c == ' ' && i > 0 && (sql[i-1] == ',' || strings.HasPrefix(sql[i:], " FOR DATABASE")):
			pieces = append(pieces, sql[start:i])
			start = i + 1
		}
	}
	pieces = append(pieces, sql[start:])
	var text strings.Builder
	text.WriteString(pieces[0])
	column := len(pieces[0])
	for _, piece := range pieces[1:] {
		separator := " "
		if column += 1 + len(piece); column > width {
			separator = "\n  "
			column = 2 + len(piece)
		}
		text.WriteString(separator + piece)
	}
	return text.String()
}
