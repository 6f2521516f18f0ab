//go:build linux

package copycheck

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/sqlconn"
)

// loginTimeout bounds a login, which waits for catalog locks before lock_timeout applies.
const loginTimeout = 10 * time.Second

// databasesSQL lists the databases that allow connections; a limit of -2 marks an interrupted DROP DATABASE. It also
// reads pg_control, as every health check does.
const databasesSQL = `select datname from pg_database, pg_control_system()
	where datallowconn and datconnlimit <> -2 and pg_is_in_recovery() order by oid`

// catalogsSQL returns a statement that reads the system catalogs, except for those that grow with large objects.
const catalogsSQL = `select string_agg(format('select count(*) from pg_catalog.%I', relname), ' union all ')
	from pg_class where relnamespace = 'pg_catalog'::regnamespace and relkind = 'r'
		and relname !~ '^pg_(largeobject|shdepend)'`

// relationsSQL lists the relations that must have a file on a standby, with the fields of [relation]. $1 is the
// transaction before which one is old. An extension's table access method may keep its data elsewhere.
const relationsSQL = `select pg_relation_filepath(c.oid), c.relname, current_setting('block_size'),
		a.amname = 'btree' and i.indisvalid, c.reltuples > 0,
		c.relfilenode <> 0 and least(age(c.xmin), age(d.xmin)) > age($1::xid)
	from pg_class c left join pg_am a on a.oid = c.relam left join pg_index i on i.indexrelid = c.oid, pg_database d
	where d.datname = current_database() and c.relpersistence = 'p' and c.relam < 16384
		and not exists (select from pg_am where amtype = 't' and oid >= 16384)`

func (c *Checker) sessionSettings() map[string]string {
	settings := sqlconn.LocalSessionSettings(instance.MajorOf(c.Inst.Major()))
	maps.Copy(settings, sqlconn.QuietSettings())
	settings["lock_timeout"], settings["enable_indexonlyscan"] = "1s", "off"
	return settings
}

// listDatabases returns the databases to check. A server that is no longer a standby has none.
func (c *Checker) listDatabases(ctx context.Context) (names []string, err error) {
	dialing, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	conn, err := c.Inst.DialLocalWith(dialing, c.Run, sqlconn.AgentName, c.sessionSettings())
	if err != nil {
		return nil, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	rows, err := sqlconn.Query(ctx, conn, databasesSQL)
	for _, row := range rows {
		names = append(names, row.Text(0))
	}
	return names, err
}

// readDatabase starts a session in a database, reads its catalogs and looks for the files of its relations.
func (c *Checker) readDatabase(ctx context.Context, name string, before *Inventory) error {
	dialing, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	conn, err := c.Inst.DialDatabase(dialing, c.Run, name, c.sessionSettings())
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	rows, err := sqlconn.Query(ctx, conn, catalogsSQL)
	if err != nil {
		return err
	}
	if _, err := sqlconn.Query(ctx, conn, rows[0].Text(0)); err != nil {
		return err
	}
	suspects, err := c.findLostFiles(ctx, conn, before)
	if err != nil || len(suspects) == 0 {
		return err
	}
	// Replay removes a file only after the drop is visible, so a later snapshot no longer has a dropped relation.
	again, err := c.findLostFiles(ctx, conn, before)
	maps.DeleteFunc(again, func(path string, _ relation) bool { return suspects[path].name == "" })
	if err != nil || len(again) == 0 {
		return err
	}
	path, err := c.findOwnLoss(ctx, conn, again)
	switch {
	case err != nil: // Not wrapped: the primary's error says nothing about this copy.
		return errors.New("ask the primary about damaged files: " + err.Error())
	case path != "":
		return fmt.Errorf("%w: %s of %s in database %s", ErrLostFile, path, again[path].name, name)
	}
	return nil
}

// findOwnLoss returns the first of the lost files that is intact on the primary, or "". A clone would not repair the
// others. A primary that refuses the question excuses nothing.
func (c *Checker) findOwnLoss(ctx context.Context, local *pgconn.PgConn, lost map[string]relation) (string, error) {
	paths := slices.Sorted(maps.Keys(lost))
	rows, err := sqlconn.Query(ctx, local, `select sender_host, sender_port from pg_stat_wal_receiver
		where sender_port > 0`)
	if err != nil || len(rows) == 0 {
		return "", cmp.Or(err, errors.New("this standby is not connected to it"))
	}
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	conn, err := c.Inst.DialPartner(ctx, net.JoinHostPort(rows[0].Text(0), rows[0].Text(1)), c.Inst.Cfg.Database, false)
	if err != nil && sqlconn.LoginRefused(err) && !sqlconn.HasCode(err, sqlconn.CodeTooMany) {
		return paths[0], nil
	} else if err != nil {
		return "", err
	}
	defer sqlconn.CloseConn(ctx, conn)
	for _, path := range paths {
		rows, err := sqlconn.Query(ctx, conn, `select encode(pg_read_binary_file($1, 0, $2, true), 'hex'),
			(pg_stat_file($1, true)).size`, path, strconv.Itoa(headSize))
		if sqlconn.HasCode(err, sqlconn.CodeForbidden) {
			return path, nil
		} else if err != nil {
			return "", err
		}
		size, err := strconv.ParseInt(rows[0].Text(1), 10, 64) // It is null for a missing file.
		head, _ := hex.DecodeString(rows[0].Text(0))
		if lost[path].fits(fileHead{exists: err == nil, size: size, bytes: head}) {
			return path, nil
		}
	}
	return "", nil
}

// findLostFiles returns the relations whose files are missing, garbled or were recreated by replay, by path.
func (c *Checker) findLostFiles(
	ctx context.Context, conn *pgconn.PgConn, before *Inventory,
) (map[string]relation, error) {
	if before == nil {
		before = &Inventory{}
	}
	lost := map[string]relation{}
	settled := sqlconn.TextParameters([]string{strconv.FormatUint(uint64(before.settledXID), 10)})
	rows := conn.ExecParams(ctx, relationsSQL, settled, nil, nil, nil) // Row by row, because there may be millions.
	for rows.NextRow() {
		row := sqlconn.Row(rows.Values())
		path := row.Text(0)
		if path == "" {
			continue
		}
		r := relation{name: row.Text(1), isBTree: row.Bool(3), hadRows: row.Bool(4), isOld: row.Bool(5)}
		r.pageSize, _ = strconv.ParseInt(row.Text(2), 10, 64) // It is always a number.
		head, err := readHead(c.Inst.Path(path))
		if err == nil && !r.fits(head) || r.isOld && before.lacks(path) {
			lost[path] = r
		}
	}
	_, err := rows.Close()
	return lost, err
}
