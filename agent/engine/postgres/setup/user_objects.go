//go:build linux

package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// maxListedObjects limits the objects that the error lists.
const maxListedObjects = 4

// ListUserObjects names user-created objects, which have an OID of at least 16384 (FirstNormalObjectId) in every
// catalog.
func ListUserObjects(
	ctx context.Context, in *instance.Instance, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]string, error) {
	databases, err := ask(ctx,
		"select datname from pg_database where datallowconn or datname <> 'template0' order by oid")
	if err != nil {
		return nil, err
	}
	var found []string
	for _, row := range databases {
		objects, err := listObjectsIn(ctx, in, r, row.Text(0))
		if err != nil {
			return nil, err
		}
		for _, what := range objects {
			if !slices.Contains(found, what) { // Some catalogs are shared by all databases.
				found = append(found, what)
			}
		}
		if len(found) >= maxListedObjects {
			return append(found[:maxListedObjects], "and maybe more"), nil
		}
	}
	return found, nil
}

func listObjectsIn(ctx context.Context, in *instance.Instance, r *postmaster.Run, database string) ([]string, error) {
	beside := &instance.Instance{Cfg: in.Cfg, User: in.User, Log: in.Log}
	beside.Cfg.Database = database
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	conn, err := beside.DialLocal(ctx, r, sqlconn.AgentName, nil)
	if err != nil {
		return nil, err
	}
	defer sqlconn.CloseConn(ctx, conn)
	// List familiar kinds of objects first. Rows of the other catalogs have no description.
	rows, err := sqlconn.Query(ctx, conn, `select c.oid, c.relname, current_database(), coalesce(array_position(
			array['pg_database', 'pg_authid', 'pg_tablespace', 'pg_namespace', 'pg_extension', 'pg_class', 'pg_proc', 'pg_type'],
			c.relname::text), 99)
		from pg_class c join pg_attribute a on a.attrelid = c.oid and a.attname = 'oid'
		where c.relnamespace = 'pg_catalog'::regnamespace and c.relkind = 'r' order by 4, 2`)
	if err != nil {
		return nil, err
	}
	var found []string
	for _, row := range rows {
		catalog := row.Text(1)
		if row.Text(2) != database { // DialLocal falls back to another database.
			return nil, fmt.Errorf("database %s accepts no connections", database)
		}
		what := "'an entry of " + catalog + "'"
		which := "oid >= 16384"
		if row.Text(3) != "99" {
			what = "pg_describe_object(" + row.Text(0) + ", oid, 0)"
		}
		switch catalog {
		case "pg_authid":
			// An earlier setup may have created the role.
			which += " and rolname <> '" + strings.ReplaceAll(in.Cfg.ReplicationUser, "'", "''") + "'"
		case "pg_namespace":
			which += ` and nspname !~ '^pg_(toast_)?temp_'` // They outlast the sessions that had temporary tables.
		case "pg_type":
			which += " and typtype <> 'c' and typcategory <> 'A'" // Skip row and array types, which are created implicitly.
		case "pg_largeobject_metadata":
			which = "true" // Users can choose these OIDs.
		}
		rows, err := sqlconn.Query(ctx, conn, fmt.Sprintf("select distinct %s from pg_catalog.%s where %s limit %d",
			what, catalog, which, maxListedObjects))
		if err != nil {
			return nil, err
		}
		for _, row := range rows {
			found = append(found, row.Text(0))
		}
		if len(found) >= maxListedObjects {
			break
		}
	}
	return found, nil
}
