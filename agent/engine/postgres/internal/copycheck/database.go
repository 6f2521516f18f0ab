//go:build linux

package copycheck

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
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

// relationsSQL lists the relations that must have a file on a standby, whether the file must have a page, and whether
// the relation had it before transaction $1. An extension's table access method may keep its data elsewhere.
const relationsSQL = `select pg_relation_filepath(c.oid), c.relname, a.amname = 'btree' and i.indisvalid,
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
	for path, relation := range again {
		if suspects[path] != "" {
			return fmt.Errorf("%w: %s of %s in database %s", ErrLostFile, path, relation, name)
		}
	}
	return err
}

// findLostFiles returns the names of the relations whose files are missing or were recreated by replay, by path.
func (c *Checker) findLostFiles(
	ctx context.Context, conn *pgconn.PgConn, before *Inventory,
) (map[string]string, error) {
	if before == nil {
		before = &Inventory{}
	}
	lost := map[string]string{}
	settled := sqlconn.TextParameters([]string{strconv.FormatUint(uint64(before.settledXID), 10)})
	rows := conn.ExecParams(ctx, relationsSQL, settled, nil, nil, nil) // Row by row, because there may be millions.
	for rows.NextRow() {
		row := sqlconn.Row(rows.Values())
		path, needsPage, isOld := row.Text(0), row.Bool(2), row.Bool(3)
		if path == "" {
			continue
		}
		info, err := os.Stat(c.Inst.Path(path))
		isEmptied := needsPage && err == nil && info.Size() == 0
		if errors.Is(err, fs.ErrNotExist) || isEmptied || isOld && before.lacks(path) {
			lost[path] = row.Text(1)
		}
	}
	_, err := rows.Close()
	return lost, err
}
