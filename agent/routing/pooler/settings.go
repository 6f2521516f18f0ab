package pooler

import (
	"cmp"
	"context"
	"slices"
	"strings"
)

// Settings are those that a running PgBouncer reports.
type Settings struct {
	Global    map[string]string // the section [pgbouncer]
	Databases []Database
}

// Database is an entry of the section [databases].
type Database struct {
	Name, PoolMode string
	Hosts          []string
	Port           string
}

// ReadSettings returns the settings of one PgBouncer and of the named databases.
func ReadSettings(ctx context.Context, console string, databases []string) (Settings, error) {
	rows, err := Query(ctx, console, "SHOW CONFIG")
	if err != nil {
		return Settings{}, err
	}
	s := Settings{Global: map[string]string{}}
	for _, r := range rows {
		s.Global[r["key"]] = r["value"]
	}
	rows, err = Query(ctx, console, "SHOW DATABASES")
	for _, r := range rows {
		if slices.Contains(databases, r["name"]) {
			s.Databases = append(s.Databases, Database{
				Name: r["name"], PoolMode: cmp.Or(r["pool_mode"], s.Global["pool_mode"]),
				Hosts: strings.Split(r["host"], ","), Port: r["port"],
			})
		}
	}
	return s, err
}
