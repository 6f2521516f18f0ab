package sqlservertest

import (
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// adminViews are the views that the queries of package tsql read, by what follows FROM.
var adminViews = map[string]func(*session) tds.Result{
	"sys.fn_my_permissions(NULL, N'SERVER')": func(s *session) tds.Result {
		lacks := func(permission string) bool { return !s.currentLogin().Has(permission) }
		return textView("permission_name", slices.DeleteFunc(model.Permissions(), lacks))
	},
	"sys.dm_tcp_listener_states WHERE type = 0": func(s *session) tds.Result {
		type A = netip.AddrPort
		address, _ := netip.ParseAddrPort(s.instance.options.Listen) // a host name yields a row that is no address
		return view([]A{address},
			field[A]{"ip_address", tds.Text, func(a A) any { return a.Addr().String() }},
			field[A]{"port", tds.Int, func(a A) any { return int64(a.Port()) }})
	},
	"sys.server_principals": loginsView,
	"sys.database_mirroring_witnesses": func(s *session) tds.Result {
		return textView("database_name", s.model().Witnessed())
	},
	"sys.symmetric_keys": func(s *session) tds.Result {
		if s.masterState().MasterKey {
			return textView("name", []string{"##MS_DatabaseMasterKey##"})
		}
		return textView("name", nil)
	},
	"sys.certificates": func(s *session) tds.Result {
		type C = model.Certificate
		return view(s.masterState().Certificates, field[C]{"name", tds.Text, func(c C) any { return c.Name }})
	},
	"sys.endpoints": func(s *session) tds.Result { return endpointView(s.instance) },
	"sys.database_mirroring_endpoints e" +
		" JOIN sys.tcp_endpoints t ON t.endpoint_id = e.endpoint_id": func(s *session) tds.Result {
		return withAlias("e.", endpointView(s.instance))
	},
	"sys.server_permissions p JOIN sys.database_mirroring_endpoints e ON e.endpoint_id = p.major_id" +
		" WHERE p.class = 105 AND p.type = 'CO'": endpointGrantsView,
	"sys.databases d" +
		" LEFT JOIN sys.database_recovery_status r ON r.database_id = d.database_id": func(s *session) tds.Result {
		return withAlias("d.", databasesView(s.instance))
	},
	"sys.availability_groups": allGroupsView,
	"sys.availability_databases_cluster c JOIN sys.availability_groups g ON g.group_id = c.group_id": groupMembersView,
}

var masterFiles = regexp.MustCompile(`^sys\.master_files WHERE database_id = DB_ID\((` + text + `)\)$`)

func (s *session) adminView(source string) (tds.Result, bool) {
	if m := masterFiles.FindStringSubmatch(source); m != nil {
		return filesView(s, stripQuotes(m[1])), true
	}
	find, ok := adminViews[source]
	if !ok {
		return tds.Result{}, false
	}
	return find(s), true
}

func textView(column string, values []string) tds.Result {
	return view(values, field[string]{column, tds.Text, func(v string) any { return v }})
}

// withAlias puts a table's alias before the columns that have none, for a join.
func withAlias(alias string, r tds.Result) tds.Result {
	for i, c := range r.Columns {
		if !strings.Contains(c.Name, ".") {
			r.Columns[i].Name = alias + c.Name
		}
	}
	return r
}

// loginsView shows other users' logins only with VIEW ANY DEFINITION.
func loginsView(s *session) tds.Result {
	type L = model.Login
	me := s.currentLogin()
	hidden := func(l L) bool { return !me.Has("VIEW ANY DEFINITION") && l.SID != me.SID && l.SID != model.AdminSID }
	return view(slices.DeleteFunc(slices.Clone(s.masterState().Logins), hidden),
		field[L]{"name", tds.Text, func(l L) any { return l.Name }},
		field[L]{"CONVERT(nvarchar(172), sid, 1)", tds.Text, func(l L) any { return l.SID }},
		field[L]{"type_desc", tds.Text, func(l L) any {
			if l.Windows {
				return "WINDOWS_LOGIN"
			}
			return "SQL_LOGIN"
		}},
		field[L]{"is_disabled", tds.Bit, func(l L) any { return l.Disabled }},
	)
}

func endpointGrantsView(s *session) tds.Result {
	var grantees []string
	if e := s.masterState().Endpoint; e != nil {
		grantees = e.Grantees
	}
	return view(grantees,
		field[string]{"SUSER_NAME(p.grantee_principal_id)", tds.Text, func(login string) any { return login }},
		field[string]{"p.state_desc", tds.Text, func(string) any { return "GRANT" }},
	)
}

// filesView returns the two files that CREATE DATABASE makes.
func filesView(s *session, database string) tds.Result {
	type F struct{ name, kind string }
	var files []F
	for _, d := range s.model().Databases() {
		if strings.EqualFold(d.Name, database) {
			files = []F{{d.Name, "ROWS"}, {d.Name + "_log", "LOG"}}
		}
	}
	return view(files,
		field[F]{"name", tds.Text, func(f F) any { return f.name }},
		field[F]{"type_desc", tds.Text, func(f F) any { return f.kind }},
	)
}

func allGroupsView(s *session) tds.Result {
	type G = model.Group
	return view(s.model().Groups(),
		field[G]{"name", tds.Text, func(g G) any { return g.Name }},
		field[G]{"cluster_type_desc", tds.Text, func(g G) any { return g.ClusterType }},
		field[G]{"db_failover", tds.Bit, func(g G) any { return g.DBFailover }},
		field[G]{"basic_features", tds.Bit, func(g G) any { return g.Basic }},
	)
}

func groupMembersView(s *session) tds.Result {
	type D = model.GroupDatabase
	return view(slices.DeleteFunc(s.model().GroupDatabases(), func(d D) bool { return !d.IsLocal }),
		field[D]{"g.name", tds.Text, func(d D) any { return d.Group }},
		field[D]{"c.database_name", tds.Text, func(d D) any { return d.Database }},
	)
}
