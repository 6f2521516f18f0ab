package sqlserver

import (
	"context"
	"database/sql"
	"errors"
)

// KeepConnections sets whether connections stay open between calls, which is the default. An engine turns it off
// while its instance is in no pair, which also stops the trial logins: see [engine.PairAware].
func (c *Client) KeepConnections(keep bool) {
	c.unpaired.Store(!keep)
	for _, pool := range []*sql.DB{c.queries, c.commands, c.slow, c.admin} {
		idle := 0
		if keep {
			idle = pool.Stats().MaxOpenConnections
		}
		pool.SetMaxIdleConns(idle)
	}
}

// Warm opens a connection for queries and one for commands, or keeps them from being closed as idle, so that an urgent
// statement needs no login.
func (c *Client) Warm(ctx context.Context) error {
	ping := func(one *sql.Conn) error { return one.PingContext(ctx) }
	return errors.Join(withConnection(ctx, c.queries, ping), withConnection(ctx, c.commands, ping))
}
