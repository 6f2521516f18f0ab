//go:build linux

package copycheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// loginTimeout bounds a login, which waits for catalog locks before lock_timeout applies.
const loginTimeout = 10 * time.Second

// databasesSQL lists the databases that allow connections; a limit of -2 marks an interrupted DROP DATABASE. It also
// reads pg_control, as every health check does, and the primary's address.
const databasesSQL = `select datname, sender_host, sender_port
	from pg_database cross join pg_control_system() left join pg_stat_wal_receiver on sender_port > 0
	where datallowconn and datconnlimit <> -2 and pg_is_in_recovery() order by oid`

// catalogsSQL returns a statement that reads the system catalogs, except for those that grow with large objects.
const catalogsSQL = `select string_agg(format('select count(*) from pg_catalog.%I', relname), ' union all ')
	from pg_class where relnamespace = 'pg_catalog'::regnamespace and relkind = 'r'
		and relname !~ '^pg_(largeobject|shdepend)' and has_table_privilege(oid, 'select')`

// relationsSQL lists the relations that must have a file on a standby, with the fields of [relation]. $1 is the
// transaction before which one is settled. An extension's table access method may keep its data elsewhere.
const relationsSQL = `select pg_relation_filepath(c.oid), c.relname, current_setting('block_size'),
		(select setting from pg_settings where name = 'segment_size'),
		a.amname = 'btree' and i.indisvalid, c.relfilenode = 0, least(age(c.xmin), age(d.xmin), age(i.xmin)) > age($1::xid),
		c.oid in (select relation from pg_locks where mode = 'AccessExclusiveLock')
	from pg_class c left join pg_am a on a.oid = c.relam left join pg_index i on i.indexrelid = c.oid, pg_database d
	where d.datname = current_database() and c.relpersistence = 'p' and c.relam < 16384
		and not exists (select from pg_am where amtype = 't' and oid >= 16384)`

func (c *Checker) sessionSettings() map[string]string {
	settings := sqlconn.LocalSessionSettings(instance.MajorOf(c.Inst.Major()))
	maps.Copy(settings, sqlconn.QuietSettings())
	settings["lock_timeout"], settings["enable_indexonlyscan"] = "1s", "off"
	return settings
}

// listDatabases returns the databases to check, and notes the primary. A server that is no longer a standby has none.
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
		c.primary = ""
		if row.Text(1) != "" {
			c.primary = net.JoinHostPort(row.Text(1), row.Text(2))
		}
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
	if err := readCatalogs(ctx, conn); err != nil {
		return err
	}
	err = c.checkRelations(ctx, conn, before)
	if err == nil && c.uncompared != nil {
		err = c.compareWithPrimary(ctx, conn, c.uncompared)
	}
	if errors.Is(err, ErrLostFile) {
		return fmt.Errorf("%w, seen in database %s", err, name)
	}
	return err
}

func readCatalogs(ctx context.Context, conn *pgconn.PgConn) error {
	rows, err := sqlconn.Query(ctx, conn, catalogsSQL)
	if err == nil {
		_, err = sqlconn.Query(ctx, conn, rows[0].Text(0))
	}
	return err
}

// checkRelations returns an ErrLostFile if only this copy has lost a relation's file, or the head of that.
func (c *Checker) checkRelations(ctx context.Context, conn *pgconn.PgConn, before *Inventory) error {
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
	path, err := c.findOwnLoss(ctx, again)
	if path == "" {
		return err
	}
	return fmt.Errorf("%w: %s of %s", ErrLostFile, path, again[path].name)
}

// findLostFiles returns the relations whose files are missing, garbled or were recreated by replay, by path. It notes
// a file that the server's user cannot use and continues, so that such a file hides no damage.
func (c *Checker) findLostFiles(
	ctx context.Context, conn *pgconn.PgConn, before *Inventory,
) (map[string]relation, error) {
	if before == nil {
		before = &Inventory{}
	}
	lost := map[string]relation{}
	check := func(path string, r relation) error {
		head, err := readHead(c.Inst.Path(path))
		if err != nil {
			c.denied = cmp.Or(c.denied, fmt.Errorf("user %s cannot use the file of %s: %w", c.Inst.User.Name, r.name, err))
		} else if !r.fits(head) || (r.hasOldFile() && before.lacks(path)) {
			lost[path] = r
		}
		return nil
	}
	return lost, c.Inst.User.Do(func() error { return visitRelations(ctx, conn, before.settledXID, check) })
}

// compareWithPrimary looks for losses that leave valid files behind.
func (c *Checker) compareWithPrimary(ctx context.Context, conn *pgconn.PgConn, before *Inventory) error {
	primary, err := c.sharePrimary(ctx)
	if err != nil {
		return newPrimaryError(err)
	}
	if !c.isStatusSound {
		if err := checkCommits(ctx, conn, primary, before.settledXID); err != nil {
			return err
		}
		if err := checkMultixacts(ctx, conn, primary); err != nil {
			return err
		}
		c.isStatusSound = true
	}
	var gaps []gap
	err = visitRelations(ctx, conn, before.settledXID, func(path string, r relation) error {
		head, _ := readHead(c.Inst.Path(path)) // An unreadable head is not zeroed.
		if gaps = append(gaps, r.findGaps(path, head, before)...); len(gaps) < gapsPerQuery {
			return nil
		}
		batch := gaps
		gaps = nil
		return c.checkGaps(ctx, primary, batch, before.redo)
	})
	if err != nil {
		return err
	}
	return c.checkGaps(ctx, primary, gaps, before.redo)
}

// visitRelations calls visit for each relation that has a file. It keeps no list, because there may be millions.
func visitRelations(
	ctx context.Context, conn *pgconn.PgConn, settledXID uint32, visit func(path string, r relation) error,
) (err error) {
	settled := sqlconn.TextParameters([]string{strconv.FormatUint(uint64(settledXID), 10)})
	rows := conn.ExecParams(ctx, relationsSQL, settled, nil, nil, nil)
	for err == nil && rows.NextRow() {
		row := sqlconn.Row(rows.Values())
		r := relation{
			name: row.Text(1), isBTree: row.Bool(4), isMapped: row.Bool(5), isSettled: row.Bool(6), isLocked: row.Bool(7),
		}
		r.pageSize, _ = strconv.ParseInt(row.Text(2), 10, 64) // Both are always numbers.
		r.segmentPages, _ = strconv.ParseInt(row.Text(3), 10, 64)
		if path := row.Text(0); path != "" {
			err = visit(path, r)
		}
	}
	_, errRows := rows.Close()
	return cmp.Or(err, errRows)
}
