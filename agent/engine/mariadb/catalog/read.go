//go:build linux

package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// reader reads one page.
type reader struct {
	*sqlconn.Session
	dataDir    string
	readRows   bool
	encryptAll bool
}

// Read answers a request. It changes the settings of s, which must be a session of the agent's own account.
func Read(ctx context.Context, s *sqlconn.Session, dataDir string, wanted Request) (Page, error) {
	// The default of a TIMESTAMP column is shown in the session's time zone.
	if err := s.ExecAll(ctx, "set session lock_wait_timeout = 0, time_zone = '+00:00'"); err != nil {
		return Page{}, err
	}
	server, err := s.QueryRow(ctx, "select version() as version, @@global.innodb_encrypt_tables as encrypt")
	if err != nil {
		return Page{}, err
	}
	r := reader{Session: s, dataDir: dataDir, readRows: wanted.ReadRows, encryptAll: server["encrypt"] != "OFF"}
	names := wanted.Names
	if len(names) == 0 {
		if names, err = r.list(ctx, wanted.After); err != nil {
			return Page{}, err
		}
	}
	version, _, _ := strings.Cut(server["version"], "-")
	page := Page{Version: format + "/" + version}
	began := clock.Now()
	for i, name := range names {
		page.More = i == maxPageObjects || (i > 0 && clock.Since(began) > maxPageTime)
		if page.More {
			break
		}
		if wanted.NamesOnly {
			page.Objects = append(page.Objects, Object{Name: name})
			continue
		}
		o, err := r.readObject(ctx, name)
		if err != nil {
			return Page{}, fmt.Errorf("read the %v: %w", name, err)
		}
		page.Objects = append(page.Objects, o)
	}
	if err := r.markChanging(ctx, page.Objects); err != nil {
		return Page{}, err
	}
	found, err := s.QueryRow(ctx, "select @@global.gtid_binlog_pos as position")
	page.Position = found["position"]
	return page, err
}

// list returns the sorted names behind after: all of them, or more than fit a page.
func (r reader) list(ctx context.Context, after Name) (names []Name, err error) {
	// The server also lists directories that it could not have created, such as lost+found.
	databases, err := r.Query(ctx, `select schema_name as name from information_schema.schemata
		where schema_name not like '#mysql50#%' and schema_name not in ('information_schema', 'performance_schema', 'sys')`)
	if err != nil {
		return nil, fmt.Errorf("list the databases: %w", err)
	}
	slices.SortFunc(databases, func(a, b sqlconn.Row) int { return cmp.Compare(a["name"], b["name"]) })
	for _, found := range databases {
		database := found["name"]
		if database < after.Database || len(names) > maxPageObjects {
			continue
		}
		objects, err := r.Query(ctx, `select 'table' as kind, table_name as name from information_schema.tables
			where table_schema = ? and table_name not like '#mysql50#%'`, database)
		if err != nil {
			return nil, fmt.Errorf("list the tables of %s: %w", database, err)
		}
		routines, err := r.Query(ctx, "select lower(type) as kind, name from mysql.proc where db = ?", database)
		if err != nil {
			return nil, fmt.Errorf("list the routines of %s: %w", database, err)
		}
		for _, o := range slices.Concat(objects, routines, []sqlconn.Row{{"kind": kindDatabase}}) {
			if name := (Name{Database: database, Kind: o["kind"], Object: o["name"]}); compareNames(name, after) > 0 {
				names = append(names, name)
			}
		}
	}
	slices.SortFunc(names, compareNames)
	return names, nil
}

// readObject fails only if the session does. An error about the object is part of its state.
func (r reader) readObject(ctx context.Context, name Name) (o Object, err error) {
	o.Name = name
	switch name.Kind {
	case kindDatabase:
		err = r.readDatabase(ctx, &o)
	case kindTable:
		err = r.readTable(ctx, &o)
	default:
		err = r.readRoutine(ctx, &o)
	}
	switch {
	case sqlconn.HasCode(err, sqlconn.CodeLockTimeout):
		return Object{Name: name, Busy: true}, nil
	case sqlconn.HasCode(err, sqlconn.CodeNoTable, sqlconn.CodeNoDatabase) && o.Stamp == "":
		return Object{Name: name}, nil
	case sqlconn.IsLasting(err) && !sqlconn.HasCode(err, sqlconn.CodeTableDenied, sqlconn.CodeDatabaseDenied):
		// The server may advise dropping the table, which an operator would do on the primary.
		o.Error, _, _ = strings.Cut(err.Error(), " Please drop")
		return o, nil
	}
	return o, err
}

// locate returns the path of a database's directory, or of a table's files without their extension.
func (r reader) locate(ctx context.Context, n Name) (string, error) {
	found, err := r.QueryRow(ctx, `select cast(convert(? using filename) as binary) as dir,
		cast(convert(? using filename) as binary) as file`, n.Database, n.Object)
	return filepath.Join(r.dataDir, found["dir"], found["file"]), err
}

// stampFile returns "" if the file does not exist.
func stampFile(path string) string {
	var stat unix.Stat_t
	if unix.Stat(path, &stat) != nil {
		return ""
	}
	return fmt.Sprintf("%x.%x", stat.Ino, stat.Ctim.Nano())
}

// readDatabase reads the defaults from their file, because the server replaces missing ones by its own. A directory
// without them is a database only by its tables, and may as well hold the host's certificates.
func (r reader) readDatabase(ctx context.Context, o *Object) error {
	dir, err := r.locate(ctx, o.Name)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(dir, "db.opt"))
	if len(text) > 0 {
		o.Definition, o.Stamp = checksum(string(text)), stampFile(filepath.Join(dir, "db.opt"))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// isSafeToOpen lists the engines that only open local files. The first use of a MEMORY table is logged as a TRUNCATE,
// and others connect to remote servers.
func isSafeToOpen(engine string) bool {
	return slices.Contains([]string{"InnoDB", "Aria", "MyISAM", "MRG_MyISAM", "ARCHIVE", "ROCKSDB"}, engine)
}

func (r reader) readTable(ctx context.Context, o *Object) error {
	const where = " where table_schema = ? and table_name = ?"
	path, err := r.locate(ctx, o.Name)
	if err != nil {
		return err
	}
	triggers := stampFile(path + ".TRG")
	o.Stamp = stampFile(path+".frm") + triggers
	found, err := r.QueryRow(ctx, "select table_type, engine from information_schema.tables"+where, o.Database, o.Object)
	switch {
	case err != nil:
		return err
	case found["table_type"] == "VIEW":
		err = r.addRows(ctx, o, `select view_definition, check_option, security_type, algorithm
			from information_schema.views`+where)
	case isSafeToOpen(found["engine"]):
		err = r.openTable(ctx, o)
	case found["engine"] != "":
		err = r.addRows(ctx, o, `select column_name, column_type, is_nullable, collation_name
			from information_schema.columns`+where+" order by ordinal_position")
	default:
		return r.explainAbsence(ctx, o)
	}
	if err != nil || triggers == "" {
		return err
	}
	return r.addRows(ctx, o, `select trigger_name, action_timing, event_manipulation, action_order, action_statement
		from information_schema.triggers where event_object_schema = ? and event_object_table = ? order by trigger_name`)
}

func quote(n Name) string { return sqlconn.QuoteName(n.Database) + "." + sqlconn.QuoteName(n.Object) }

func (r reader) openTable(ctx context.Context, o *Object) error {
	found, err := r.QueryRow(ctx, "show create table "+quote(o.Name))
	if err != nil {
		return err
	}
	o.Definition, o.Columns = summarizeTable(found["create table"])
	o.Encrypted = r.encryptAll || encryptedOption.MatchString(found["create table"])
	if !r.readRows {
		return nil
	}
	// Many deleted rows may precede the first one. A table that can be searched for so long is readable.
	_, err = r.Query(ctx, "set statement max_statement_time = 1 for select 1 from "+quote(o.Name)+" limit 1")
	if sqlconn.HasCode(err, sqlconn.CodeStatementTimeout) {
		return nil
	}
	return err
}

// addRows extends a definition by the result of a query for the object. If the object is locked, information_schema
// omits its rows without an error.
func (r reader) addRows(ctx context.Context, o *Object, query string) error {
	rows, err := r.Query(ctx, query, o.Database, o.Object)
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return r.explainAbsence(ctx, o)
	}
	for _, row := range rows {
		for _, column := range slices.Sorted(maps.Keys(row)) {
			o.Definition = checksum(o.Definition, row[column])
		}
	}
	return nil
}

// explainAbsence tries to open a table that information_schema does not show. Only that tells one that is missing from
// one that is locked or damaged.
func (r reader) explainAbsence(ctx context.Context, o *Object) error {
	_, err := r.QueryRow(ctx, "show create table "+quote(o.Name))
	o.Busy = err == nil // The lock has just ended.
	return err
}

func (r reader) readRoutine(ctx context.Context, o *Object) error {
	found, err := r.QueryRow(ctx, `select param_list, returns, body, created, modified from mysql.proc
		where db = ? and name = ? and type = ?`, o.Database, o.Object, o.Kind)
	if len(found) > 0 {
		o.Definition = checksum(found["param_list"], found["returns"], found["body"])
		o.Stamp = found["created"] + found["modified"]
	}
	return err
}

var unlockedDDL = regexp.MustCompile(`(?is)\b(create|alter|drop)\b.*\b(database|schema|procedure|function|package)\b`)

// markChanging marks databases and routines as busy while a statement may be changing one. Unlike a table, they can be
// read before the statement has reached the binlog.
func (r reader) markChanging(ctx context.Context, objects []Object) error {
	all, err := r.Query(ctx, "show full processlist")
	if slices.ContainsFunc(all, func(s sqlconn.Row) bool { return isDDL(s["info"]) }) {
		for i, o := range objects {
			objects[i].Busy = o.Busy || o.Kind != kindTable
		}
	}
	return err
}

// isDDL examines only the start of a statement, where a row's text is unlikely to be.
func isDDL(statement string) bool {
	const most = 300
	return unlockedDDL.MatchString(statement[:min(len(statement), most)])
}
