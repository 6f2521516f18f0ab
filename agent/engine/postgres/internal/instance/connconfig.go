//go:build linux

package instance

import (
	"cmp"
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

// parseConfig returns connection settings whose DialFunc the caller must set. Parsing reads the password file and
// certificates, whose disk may hang, so the connections that a failover may wait for fall back to the last result.
func (in *Instance) parseConfig(params map[string]string) (*pgconn.Config, error) {
	dsn := sqlconn.DSN(params)
	parse := func() (*pgconn.Config, error) {
		cfg, err := pgconn.ParseConfig(dsn)
		if err == nil {
			preloadClientCertificate(cfg, params)
		}
		return cfg, err
	}
	if params["dbname"] != in.Cfg.Database || params["password"] != "" {
		return parse()
	}
	cfg, err := in.configs.Read(dsn, parse)
	if err != nil {
		return nil, err
	}
	return cfg.Copy(), nil
}

// preloadClientCertificate stores the client certificate in cfg. Otherwise pgconn reads its files during every
// handshake, where no timeout interrupts a hung disk. The files are those that pgconn chooses.
func preloadClientCertificate(cfg *pgconn.Config, params map[string]string) {
	configs := []*tls.Config{cfg.TLSConfig}
	for _, fallback := range cfg.Fallbacks {
		configs = append(configs, fallback.TLSConfig)
	}
	configs = slices.DeleteFunc(configs, func(c *tls.Config) bool { return c == nil })
	if len(configs) == 0 {
		return
	}
	defaults := filepath.Join(os.Getenv("HOME"), ".postgresql")
	certificate, err := tls.LoadX509KeyPair(
		cmp.Or(params["sslcert"], os.Getenv("PGSSLCERT"), filepath.Join(defaults, "postgresql.crt")),
		cmp.Or(params["sslkey"], os.Getenv("PGSSLKEY"), filepath.Join(defaults, "postgresql.key")))
	if err != nil {
		return // There is no certificate, or only pgconn can decrypt its key. Parsing has reported any other fault.
	}
	for _, c := range configs {
		c.Certificates = []tls.Certificate{certificate}
	}
}
