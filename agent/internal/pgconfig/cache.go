package pgconfig

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/internal/background"
)

// Cache keeps the settings of a few connection strings. The zero value is ready to use.
type Cache struct {
	configs background.Reader[*pgconn.Config] // by connection string
}

// Parse is [Parse], but while the disk of a password file or certificate hangs or fails, it returns the last result.
// The caller may modify it.
func (c *Cache) Parse(ctx context.Context, conninfo string) (*pgconn.Config, error) {
	cfg, err := c.configs.ReadContext(ctx, conninfo, func() (*pgconn.Config, error) {
		cfg, err := Parse(conninfo)
		// pgconn takes a password file that it cannot read for an empty one.
		last := c.configs.Last(conninfo)
		if err == nil && cfg.Password == "" && last != nil && last.Password != "" && isPassfileFaulty(conninfo) {
			cfg.Password = last.Password
		}
		return cfg, err
	})
	if err != nil {
		return nil, err
	}
	return cfg.Copy(), nil
}

func isPassfileFaulty(conninfo string) bool {
	home, _ := os.UserHomeDir() // Without one, pgconn has no default file.
	name := cmp.Or(findFiles(conninfo)["passfile"], os.Getenv("PGPASSFILE"), filepath.Join(home, ".pgpass"))
	_, err := os.ReadFile(name)
	return background.IsDiskFault(err)
}
