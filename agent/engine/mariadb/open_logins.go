//go:build linux

package mariadb

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
)

var _ engine.OpenLoginLister = (*Engine)(nil)

// ListOpenLogins implements [engine.OpenLoginLister].
func (e *Engine) ListOpenLogins(ctx context.Context) (logins []engine.OpenLogin, err error) {
	err = e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
		s.SetQuiet()
		logins, err = s.ListOpenLogins(ctx)
		return err
	})
	return logins, err
}
