package action

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

// engineSQL is what an incident needs of an engine.
type engineSQL struct {
	// coldData creates a table that the workload never touches, so that replication does not stumble over its damage.
	coldData []string
	// flush writes a standby's tables to their files, and tableFiles lists those, relative to the data directory.
	flush, tableFiles string
	// inventory reads what no run may change: definitions, accounts and the cold rows.
	inventory []string
	// objects lists the tables and accounts, and damage holds the statements for each target, in which % is one of those.
	objects map[check.Target]string
	damage  map[check.Target][]string
}

func (c *Config) sql() engineSQL {
	if isPostgres(c) {
		return postgresSQL()
	}
	return mariadbSQL()
}

func postgresSQL() engineSQL {
	const tables = "select tablename from pg_tables where schemaname = 'public' and tablename !~ '^(created|witness)'"
	const relations = " relnamespace = 'public'::regnamespace and relname !~ '^(created|witness)'"
	return engineSQL{
		coldData: []string{
			"create table cold_rows as select n, repeat('x', 100) as filler from generate_series(1, 3000) n",
			"alter table cold_rows add primary key (n)", "checkpoint",
		},
		flush: "checkpoint", tableFiles: "select pg_relation_filepath(oid) from pg_class where" + relations,
		inventory: []string{
			"select relname, attname, atttypid, relacl from pg_class c join pg_attribute on attrelid = c.oid " +
				"where attnum > 0 and" + relations,
			"select rolname, rolcanlogin, rolreplication, rolconnlimit from pg_roles",
			"select 'cold_rows', count(*), md5(string_agg(n || filler, '' order by n)) from cold_rows",
			`\connect template1`, "select 'template1', count(*) from pg_class c join pg_attribute on attrelid = c.oid",
		},
		objects: map[check.Target]string{
			check.Rows: tables, check.Schema: tables,
			check.Accounts: "select rolname from pg_roles where rolcanlogin and not rolsuper",
		},
		damage: map[check.Target][]string{
			check.Rows:   {"delete from % where ctid in (select ctid from % limit 5)", "truncate %"},
			check.Schema: {"drop table %", "alter table % add column extra int", "alter table % rename to moved"},
			check.Accounts: {
				"alter role % nologin", "alter role % connection limit 0", "drop owned by %; drop role %",
			},
		},
	}
}

func mariadbSQL() engineSQL {
	const ours = " table_schema in ('app', 'cold') and table_name not like 'created%'"
	const tables = "select concat(table_schema, '.', table_name) from information_schema.tables where " +
		"table_type = 'BASE TABLE' and"
	return engineSQL{
		coldData: []string{
			"create database cold", "use cold", "create table cold_rows (n int primary key, filler varchar(100))",
			"insert into cold_rows select seq, repeat('x', 100) from seq_1_to_3000",
		},
		flush:      "flush local tables cold.cold_rows for export; unlock tables",
		tableFiles: "select concat(table_schema, '/', table_name, '.ibd') from information_schema.tables where" + ours,
		inventory: []string{
			"select table_schema, table_name, column_name, column_type, column_key from information_schema.columns where" + ours,
			"select user, host, json_value(priv, '$.access'), json_value(priv, '$.authentication_string'), " +
				"json_value(priv, '$.account_locked') from mysql.global_priv where user not like 'witness%'",
			"select user, host, db, insert_priv from mysql.db where user not like 'witness%'",
			"select 'cold_rows', count(*), sum(crc32(concat(n, filler))) from cold.cold_rows",
		},
		objects: map[check.Target]string{
			check.Rows: tables + ours,
			check.Schema: tables + ours + " union all select concat(table_schema, '.', table_name) " +
				"from information_schema.tables where table_schema = 'witness_agent'",
			// The lab needs its own account to inspect the server.
			check.Accounts: "select concat(quote(user), '@', quote(host)) from mysql.global_priv " +
				"where user not in (substring_index(user(), '@', 1), 'mariadb.sys', 'PUBLIC')",
		},
		damage: map[check.Target][]string{
			check.Rows: {"delete from % limit 5", "delete from %"},
			check.Schema: {
				"drop table %", "alter table % add column extra int first", "alter table % drop primary key",
				"rename table % to app.moved",
			},
			check.Accounts: {
				"drop user %", "alter user % account lock", "alter user % identified by 'other'",
				"revoke all privileges, grant option from %",
			},
		},
	}
}

// queryLines returns the rows of statements, each as one line.
func (r *Run) queryLines(h *lab.Host, statements ...string) (lines []string, err error) {
	var rows [][]string
	r.Yield(func() { rows, err = h.Administer(r.Ctx, statements...) })
	for _, row := range rows {
		lines = append(lines, strings.Join(row, " "))
	}
	return lines, err
}

// damageBySQL runs a statement on a standby: on MariaDB while it runs, and on PostgreSQL while it is stopped. The
// number draws the table or account from the primary's catalog.
func damageBySQL(c *Call, target check.Target) {
	how, pick, _ := strings.Cut(c.Arg, ":")
	sql := c.Config.sql()
	objects, err := c.queryLines(c.resolve("primary").Hosts[0], sql.objects[target])
	statements := map[string]string{} // the object of each
	for _, object := range objects {
		for _, form := range sql.damage[target] {
			statements[strings.ReplaceAll(form, "%", object)] = object
		}
	}
	unlogged := how == "unlogged" && !isPostgres(&c.Config)
	for _, statement := range orderBy(pick, slices.Collect(maps.Keys(statements))) {
		text := statement
		if unlogged {
			text = "set sql_log_bin = 0; " + statement
		}
		var changed []string
		if isPostgres(&c.Config) {
			err = c.Host.WriteOffline(c.Ctx, text)
		} else if changed, err = c.queryLines(c.Host, text, "select row_count()"); err != nil {
			continue // not every table has a primary key, for example
		}
		if target == check.Rows && slices.Contains(changed, "0") {
			continue // the table is still empty
		}
		c.Must(err)
		names := nameObject(statements[statement])
		c.recordDamage(check.Damage{Target: target, Text: text, Names: names, Unlogged: unlogged}, nil)
		return
	}
	c.Must(err, fmt.Errorf("step %s: no statement applies", c.Text))
}

// nameObject returns the words by which a message names TABLE, SCHEMA.TABLE, ROLE or 'USER'@'HOST'.
func nameObject(object string) []string {
	object = strings.ReplaceAll(object, "'", "")
	name, _, _ := strings.Cut(object, "@")
	name = name[strings.LastIndex(name, ".")+1:]
	switch {
	case !plainName.MatchString(name):
		return []string{name}
	case name != object:
		return append(quoteName(name), object)
	}
	return quoteName(name)
}
