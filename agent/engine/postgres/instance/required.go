//go:build linux

package instance

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// RaisedSettings returns the values for the next start of the required settings that are configured too low.
func (in *Instance) RaisedSettings(ctx context.Context) ([]pgconf.Setting, error) {
	c, err := in.ReadControl(ctx, in.Cfg.DataDir)
	if err != nil {
		return nil, err
	}
	configured := in.ConfiguredSettings()
	var raised []pgconf.Setting
	for i, s := range pgconf.RequiredSettings() {
		own, ok := configured[s.Name]
		if !ok {
			own = s.Default(MajorOf(in.Major()))
		}
		if n := pgconf.WholeNumber(own); n < 0 || n >= c.Required[i] {
			continue // The server gives a better error for an invalid number.
		}
		raised = append(raised, pgconf.Setting{Name: s.Name, Value: strconv.Itoa(c.Required[i])})
	}
	return raised, nil
}

// ConfiguredSettings returns the settings from this host's files and the agent's configuration. It parses the files
// itself, because "postgres -C" needs one process per value, which is slow on a busy host.
func (in *Instance) ConfiguredSettings() map[string]string {
	found := pgconf.ReadFiles(in.AdminFile(), in.Path(pgconf.AutoConf))
	for name, value := range in.Cfg.Settings {
		found[strings.ToLower(name)] = value
	}
	return found
}

// TooLow describes the required settings that are too low on a running standby, or returns "". Such a standby pauses
// replay, and exits when it is resumed or promoted. A restart by the agent raises them.
func (in *Instance) TooLow(ctx context.Context, ask sqlconn.QueryFunc) (string, error) {
	c, err := in.ReadControl(ctx, in.Cfg.DataDir)
	if err != nil {
		return "", err
	}
	var found []string
	for i, s := range pgconf.RequiredSettings() {
		rows, err := ask(ctx, `select setting, coalesce(sourcefile, '') from pg_settings where name = $1`, s.Name)
		if err != nil {
			return "", err
		}
		has, err := strconv.Atoi(rows[0].Text(0))
		if err != nil {
			return "", fmt.Errorf("read %s: %w", s.Name, err)
		}
		if has >= c.Required[i] {
			continue
		}
		where := rows[0].Text(1)
		if where == "" {
			where = in.AdminFile()
		}
		found = append(found, fmt.Sprintf("%s is %d here and %d at the primary; set it to %d in %s",
			s.Name, has, c.Required[i], c.Required[i], where))
	}
	return strings.Join(found, "; "), nil
}
