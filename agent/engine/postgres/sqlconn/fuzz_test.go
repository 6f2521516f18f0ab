//go:build linux

package sqlconn

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

// FuzzDSN checks that values survive a round trip through a connection string, so that none can inject another
// parameter.
func FuzzDSN(f *testing.F) {
	f.Add("db2", "witness_sales", "it's")
	f.Add(`\`, `' host='evil`, `a=b port=1`)
	f.Add("", " ", "\t\n")
	f.Fuzz(func(t *testing.T, host, name, value string) {
		if strings.ContainsRune(host+name+value, 0) || strings.ContainsAny(host, ",/@\\") || host == "" {
			return // special to libpq, and never part of an address
		}
		text := DSN(map[string]string{"host": host, "application_name": name, "search_path": value, "port": "1", "user": "u"})
		cfg, err := pgconn.ParseConfig(text)
		if err != nil {
			return // a rejected string cannot be misread
		}
		if cfg.Host != host || cfg.RuntimeParams["application_name"] != name || cfg.RuntimeParams["search_path"] != value ||
			cfg.Port != 1 || cfg.User != "u" {
			t.Fatalf("%s was read as host %q, %q", text, cfg.Host, cfg.RuntimeParams)
		}
	})
}
