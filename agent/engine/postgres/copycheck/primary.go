//go:build linux

package copycheck

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// primaryTimeout bounds each query to the primary.
const primaryTimeout = 30 * time.Second

var (
	// errRefused means that the primary will keep refusing the replication role an ordinary session, or a statement.
	errRefused = errors.New("the primary refuses")
	// errSameOnPrimary marks damage that a clone would only copy.
	errSameOnPrimary = errors.New("the primary fails in the same way, so repair it there")
)

// dialPrimary logs in to the primary as the replication role.
func (c *Checker) dialPrimary(ctx context.Context, database string) (*pgconn.PgConn, error) {
	if c.primary == "" {
		return nil, errors.New("this standby is not connected to it")
	}
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	conn, err := c.Inst.DialPartner(ctx, c.primary, database, false)
	if err != nil && sqlconn.LoginRefused(err) && !sqlconn.HasCode(err, sqlconn.CodeTooMany) {
		return nil, newRefusal(err)
	}
	return conn, err
}

// sharePrimary returns the session on the primary that serves all databases, until closePrimary.
func (c *Checker) sharePrimary(ctx context.Context) (_ *pgconn.PgConn, err error) {
	if c.session == nil || c.session.IsClosed() {
		c.session, err = c.dialPrimary(ctx, c.Inst.Cfg.Database)
	}
	return c.session, err
}

func (c *Checker) closePrimary(ctx context.Context) {
	if c.session != nil {
		sqlconn.CloseConn(ctx, c.session)
		c.session = nil
	}
}

// newPrimaryError does not wrap the primary's own error, because that says nothing about this copy.
func newPrimaryError(err error) error {
	if errors.Is(err, errRefused) {
		return fmt.Errorf("compare with the primary: %w", err)
	}
	return errors.New("compare with the primary: " + err.Error())
}

func newRefusal(err error) error { return fmt.Errorf("%w: %s", errRefused, err.Error()) }

// askPrimary returns the primary's evidence against this copy.
func askPrimary(ctx context.Context, conn *pgconn.PgConn, sql string, args ...string) ([]sqlconn.Row, error) {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	rows, err := sqlconn.Query(ctx, conn, sql, args...)
	if err == nil {
		return rows, nil
	}
	if reported, ok := errors.AsType[*pgconn.PgError](err); ok && !isTransient(reported.Code) {
		err = newRefusal(err)
	}
	return nil, newPrimaryError(err)
}

// failsOnPrimary reports whether reading a database's catalogs ends with the same error on the primary.
func (c *Checker) failsOnPrimary(ctx context.Context, database string, local error) bool {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	conn, err := c.dialPrimary(ctx, database)
	if err == nil {
		defer sqlconn.CloseConn(ctx, conn)
		err = readCatalogs(ctx, conn)
	}
	if unusable, ok := errors.AsType[sqlconn.UnusableError](local); ok {
		local = unusable.Cause
	}
	here, isHere := errors.AsType[*pgconn.PgError](local)
	there, isThere := errors.AsType[*pgconn.PgError](err)
	return isHere && isThere && here.Code == there.Code && here.Message == there.Message
}

// findOwnLoss returns the first of the lost files that is intact on the primary, or "". A clone would not repair the
// others. A primary that refuses the question excuses nothing.
func (c *Checker) findOwnLoss(ctx context.Context, lost map[string]relation) (string, error) {
	paths := slices.Sorted(maps.Keys(lost))
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	conn, err := c.sharePrimary(ctx)
	if errors.Is(err, errRefused) {
		return paths[0], nil
	} else if err != nil {
		return "", newPrimaryError(err)
	}
	for _, path := range paths {
		rows, err := sqlconn.Query(ctx, conn, `select encode(pg_read_binary_file($1, 0, $2, true), 'hex'),
			(pg_stat_file($1, true)).size`, path, strconv.Itoa(headSize))
		if sqlconn.HasCode(err, sqlconn.CodeForbidden) {
			return path, nil
		} else if err != nil {
			return "", newPrimaryError(err)
		}
		size, err := strconv.ParseInt(rows[0].Text(1), 10, 64) // It is null for a missing file.
		head, _ := hex.DecodeString(rows[0].Text(0))
		if lost[path].fits(fileHead{exists: err == nil, size: size, bytes: head}) {
			return path, nil
		}
	}
	return "", nil
}
