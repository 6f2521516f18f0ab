package action

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/mariadbtest"
)

// maxRefusals is how many drawn values a running server may refuse before the lab gives up.
const maxRefusals = 10

// changeSetting gives one host another value of a setting: live at once, or in its file for its next start. Instead of
// a number, the pick may be NAME=VALUE.
func changeSetting(c *Call) {
	how, pick, _ := strings.Cut(c.Arg, ":")
	all, err := lab.ReadServerSettings(c.Ctx, c.Config.Engine, func(ctx context.Context, sql string) ([][]string, error) {
		return c.Host.Administer(ctx, sql)
	})
	wanted, given, isGiven := strings.Cut(pick, "=")
	settings := map[string]lab.ServerSetting{}
	var names []string
	for _, s := range all {
		if (isGiven || len(s.Alternatives()) > 0) && (how == "live" && s.Live || how == "file" && s.InFile) {
			settings[s.Name], names = s, append(names, s.Name)
		}
	}
	names = orderBy(wanted, names)
	for _, name := range names[:min(len(names), maxRefusals)] {
		s, value, change := settings[name], given, c.setInFile
		if !isGiven {
			value = orderBy(pick, s.Alternatives())[0]
		}
		if how == "live" {
			change = c.setLive
		}
		var cure func(*Call)
		if cure, err = change(s, value); err == nil {
			text := fmt.Sprintf("%s = '%s' instead of '%s' (%s)", name, value, s.Current, how)
			d := check.Damage{Target: check.Setting, Text: text, Names: []string{name}}
			if value == lab.MissingSettings {
				d.Names = append(d.Names, value)
			}
			c.recordDamage(d, cure)
			return
		}
		c.Logf("error: %v", err)
	}
	c.Must(err, fmt.Errorf("step %s: no setting can be changed in that way", c.Text))
}

func (c *Call) setLive(s lab.ServerSetting, value string) (cure func(*Call), err error) {
	if isPostgres(&c.Config) {
		if _, err = c.queryLines(c.Host, fmt.Sprintf("alter system set %s = '%s'", s.Name, value)); err != nil {
			return nil, err
		}
		return func(operator *Call) { // The setting may keep every session out.
			line := `(?im)^` + regexp.QuoteMeta(s.Name) + ` = .*\n`
			operator.Must(c.Host.ReplaceInConfig("postgresql.auto.conf", line, ""))
			if c.Host.IsServerRunning() {
				operator.Must(c.Host.Reload())
			}
		}, c.Host.Reload()
	}
	const set = "set global `%s` = %s"
	_, err = c.queryLines(c.Host, fmt.Sprintf(set, s.Name, lab.SettingLiteral(value)))
	return func(operator *Call) {
		if _, err := c.queryLines(c.Host, fmt.Sprintf(set, s.Name, lab.SettingLiteral(s.Current))); err != nil {
			operator.restartServer(c.Host)
		}
		// A client keeps the value that it found, so the agent names those that connected before it saw the fix.
		operator.Within(c.Scale(repairTimeout), func() bool {
			return !slices.ContainsFunc(listWarnings(operator.Seen()), func(w check.Warning) bool {
				return strings.Contains(w.Remedy, s.Name)
			})
		})
		_, _ = c.Host.Administer(c.Ctx, "kill user "+mariadbtest.Client) // A stopped server has no clients.
	}, err
}

func (c *Call) setInFile(s lab.ServerSetting, value string) (cure func(*Call), err error) {
	line := fmt.Sprintf("\n%s = '%s'\n", s.Name, value)
	if !isPostgres(&c.Config) { // Some variables have an option of another name, and the server then ignores the line.
		line = "\nloose_" + line[1:]
	}
	path := c.Host.MainConfigFile()
	return func(operator *Call) {
		operator.Must(editFile(path, func(text string) string { return strings.ReplaceAll(text, line, "") }))
		operator.restartServer(c.Host)
	}, editFile(path, func(text string) string { return text + line })
}

func editFile(path string, edit func(string) string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(edit(string(text))), 0o600)
}

// redirectLog sends the server's log elsewhere from its next start. MariaDB has one format, so it only gets another
// file, or logs as little as it can. No warning about that explains a failure, so the damage has no names.
func redirectLog(c *Call) {
	if !slices.Contains([]string{"csvlog", "jsonlog", "syslog", "none"}, c.Arg) {
		c.Must(errors.New("log-to needs csvlog, jsonlog, syslog or none"))
	}
	var lines []string
	switch postgres := isPostgres(&c.Config); {
	case postgres && c.Arg == "none":
		lines = []string{"log_min_messages = panic", "log_min_error_statement = panic"}
	case postgres:
		lines = []string{"log_destination = " + c.Arg, fmt.Sprint("logging_collector = ", c.Arg != "syslog")}
	case c.Arg == "none":
		lines = []string{"log_warnings = 0", "silent_startup"}
	default:
		lines = []string{"log_error = " + filepath.Join(filepath.Dir(dataDirOf(c.Host)), "elsewhere.err")}
	}
	c.Must(editFile(c.Host.MainConfigFile(), func(text string) string {
		return text + "\n" + strings.Join(lines, "\n") + "\n"
	}))
	c.recordDamage(check.Damage{Target: check.LogDestination, Text: strings.Join(lines, ", ")}, nil)
}
