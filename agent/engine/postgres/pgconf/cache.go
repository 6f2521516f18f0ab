package pgconf

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/background"
)

// ConnStringCache keeps the settings of a few connection strings, and returns copies. The zero value is ready to use.
type ConnStringCache struct {
	configs background.Reader[*pgconn.Config] // by connection string
}

// Parse is [ParseConnString], but while the disk of a password file or certificate hangs, it returns the last result.
func (c *ConnStringCache) Parse(ctx context.Context, conninfo string) (*pgconn.Config, error) {
	cfg, err := c.read(ctx, conninfo)
	if err != nil {
		return nil, err
	}
	return cfg.Copy(), nil
}

// ParseOrLast also returns the last result while that disk fails. It is for connections that a failover needs, not for
// those that show whether another program, which reads the same files, could connect.
func (c *ConnStringCache) ParseOrLast(ctx context.Context, conninfo string) (*pgconn.Config, error) {
	cfg, err := c.read(ctx, conninfo)
	if cfg == nil {
		return nil, err
	}
	return cfg.Copy(), nil
}

func (c *ConnStringCache) read(ctx context.Context, conninfo string) (*pgconn.Config, error) {
	return c.configs.ReadContext(ctx, conninfo, func() (*pgconn.Config, error) {
		cfg, err := ParseConnString(conninfo)
		if last := c.configs.Last(conninfo); err != nil || cfg.Password != "" || last == nil || last.Password == "" {
			return cfg, err
		}
		// The password is gone, or so it seems: pgconn takes a file that it cannot read for an empty one.
		if _, err := os.ReadFile(findPassfile(conninfo)); background.IsDiskFault(err) {
			return nil, err
		}
		return ParseConnString(conninfo) // The disk may have recovered meanwhile.
	})
}

func findPassfile(conninfo string) string {
	home, _ := os.UserHomeDir() // Without one, pgconn has no default file.
	return cmp.Or(findFiles(conninfo)["passfile"], os.Getenv("PGPASSFILE"), filepath.Join(home, ".pgpass"))
}
