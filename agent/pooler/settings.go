package pooler

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
)

// Settings are those that a running PgBouncer reports.
type Settings struct {
	Global    map[string]string // the section [pgbouncer]
	Databases []Database        // those of [Config.Databases]
}

// Database is an entry of the section [databases].
type Database struct {
	Name, PoolMode string
	Hosts          []string
	Port           string
}

// ReadSettings returns the settings of one PgBouncer.
func (c Config) ReadSettings(ctx context.Context, console string) (Settings, error) {
	rows, err := queryConsole(ctx, console, "SHOW CONFIG")
	if err != nil {
		return Settings{}, err
	}
	s := Settings{Global: map[string]string{}}
	for _, r := range rows {
		s.Global[r["key"]] = r["value"]
	}
	rows, err = queryConsole(ctx, console, "SHOW DATABASES")
	for _, r := range rows {
		if slices.Contains(c.Databases, r["name"]) {
			s.Databases = append(s.Databases, Database{
				Name: r["name"], PoolMode: cmp.Or(r["pool_mode"], s.Global["pool_mode"]),
				Hosts: strings.Split(r["host"], ","), Port: r["port"],
			})
		}
	}
	return s, err
}

// queryTimeout bounds a SHOW command, including the login.
const queryTimeout = 3 * time.Second

// queryConsole returns rows by column name, because the columns differ between versions of PgBouncer.
func queryConsole(ctx context.Context, console, command string) ([]map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	results, err := execConsole(ctx, console, command)
	var rows []map[string]string
	for _, r := range results {
		for _, values := range r.Rows {
			row := map[string]string{}
			for n := range min(len(values), len(r.FieldDescriptions)) {
				row[r.FieldDescriptions[n].Name] = string(values[n])
			}
			rows = append(rows, row)
		}
	}
	return rows, err
}
