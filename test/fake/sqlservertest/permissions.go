package sqlservertest

import (
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// This file checks a login's permissions and metadata visibility.

// masterState returns what the instance keeps in master, for reading.
func (s *session) masterState() *model.MasterState { return s.model().Catalog().State() }

// currentLogin returns the session's login as it is now, so that a grant takes effect in open sessions.
func (s *session) currentLogin() model.Login {
	if l := s.masterState().Login(s.entry.Login); l != nil {
		return *l
	}
	return model.Login{}
}

// requirement is the permission for the statements that begin with prefix, and the error without it.
type requirement struct {
	prefix, permission string
	number             int32
}

// requirements lists the statements that a login outside sysadmin can run. Those on views and tables are open to
// everyone here, and checked by visible and authorizeTable.
var requirements = []requirement{
	{"SELECT ", "CONNECT SQL", 0},
	{"INSERT ", "CONNECT SQL", 0},
	{"UPDATE ", "CONNECT SQL", 0},
	{"EXEC SP_SET_SESSION_CONTEXT ", "CONNECT SQL", 0},
	{"EXEC SP_SERVER_DIAGNOSTICS", "VIEW SERVER STATE", 297},
	{"ALTER DATABASE ", "ALTER ANY DATABASE", 5011},
	{"ALTER ENDPOINT ", "ALTER ANY ENDPOINT", 15151},
	{"ALTER AVAILABILITY GROUP ", "ALTER ANY AVAILABILITY GROUP", 15151},
	{"DROP AVAILABILITY GROUP ", "ALTER ANY AVAILABILITY GROUP", 15151},
}

// authorize refuses a statement that the login may not run.
func (s *session) authorize(statement string) error {
	login := s.currentLogin()
	if login.Sysadmin {
		return nil
	}
	statement = strings.ToUpper(normalizeSpace(statement))
	needed := requirement{permission: "CONTROL SERVER", number: 15247}
	applies := func(r requirement) bool { return strings.HasPrefix(statement, r.prefix) }
	if n := slices.IndexFunc(requirements, applies); n >= 0 {
		needed = requirements[n]
	}
	if login.Has(needed.permission) {
		return nil
	}
	return sqlError(needed.number, 14, "The user does not have permission to perform this action.")
}

// visibleRows returns what the login sees of a view. A dynamic management view fails without its permission, but a
// catalog view silently has fewer rows.
func (s *session) visibleRows(source string, all tds.Result) (tds.Result, error) {
	login := s.currentLogin()
	switch {
	case login.Sysadmin:
	case strings.Contains(source, "sys.dm_") && !login.Has("VIEW SERVER STATE"):
		return all, sqlError(300, 14, "VIEW SERVER STATE permission was denied on object 'server', database 'master'.")
	case strings.HasPrefix(source, "sys.database_mirroring "):
		all.Rows = hideMirrors(all, strings.Contains(source, "mirroring_guid IS NOT NULL"))
	case strings.HasPrefix(source, "sys.databases"), strings.HasPrefix(source, "sys.dm_"),
		strings.HasPrefix(source, "sys.fn_"), source == "sys.server_principals":
	case !login.Has("VIEW ANY DEFINITION"):
		all.Rows = nil
	}
	return all, nil
}

// hideMirrors sets the mirroring columns of mirror databases to NULL, as sys.database_mirroring does outside sysadmin.
// With drop, the query leaves such rows out.
func hideMirrors(all tds.Result, drop bool) [][]any {
	role := slices.IndexFunc(all.Columns, func(c tds.Column) bool { return c.Name == "m.mirroring_role_desc" })
	isMirror := func(row []any) bool { return role >= 0 && row[role] == "MIRROR" }
	if drop {
		return slices.DeleteFunc(all.Rows, isMirror)
	}
	for _, row := range all.Rows {
		if !isMirror(row) {
			continue
		}
		for n, c := range all.Columns {
			if strings.HasPrefix(c.Name, "m.mirroring_") {
				row[n] = nil
			}
		}
	}
	return all.Rows
}

// The keys of a database's properties. A user is found by its login's SID, so a login of the same name on another
// instance does not reach it.

func userProperty(name string) string   { return "user " + name }
func sidProperty(sid string) string     { return "sid " + sid }
func schemaProperty(name string) string { return "schema " + name }

func grantProperty(user, permission, table string) string {
	return strings.Join([]string{"grant", user, permission, table}, "\x00")
}

// databaseUser returns the login's user in a database; dbo for a member of sysadmin.
func (s *session) databaseUser(database string) (string, error) {
	login := s.currentLogin()
	if login.Has("CONTROL SERVER") {
		return "dbo", nil
	}
	if err := s.model().Access(database, false); err != nil {
		return "", err
	}
	if user := s.model().Property(database, sidProperty(login.SID)); user != "" {
		return user, nil
	}
	return "", sqlError(916, 14, "The server principal \"%s\" is not able to access the database \"%s\" under the "+
		"current security context.", login.Name, database)
}

// authorizeTable refuses a table on which the login's user lacks one of the permissions.
func (s *session) authorizeTable(database, table string, permissions ...string) error {
	user, err := s.databaseUser(database)
	if err != nil || user == "dbo" {
		return err
	}
	if _, err := s.model().Select(database, table); err != nil {
		return err
	}
	for _, permission := range permissions {
		if s.model().Property(database, grantProperty(user, permission, table)) == "" {
			return sqlError(229, 14, "The %s permission was denied on the object '%s', database '%s'.",
				permission, table, database)
		}
	}
	return nil
}
