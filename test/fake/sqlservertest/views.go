package sqlservertest

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// field is a column's name in queries, and the source of its value.
type field[T any] struct {
	name  string
	kind  tds.Kind
	value func(T) any
}

func view[T any](of []T, fields ...field[T]) tds.Result {
	var t tds.Result
	for _, f := range fields {
		t.Columns = append(t.Columns, tds.Column{Name: f.name, Kind: f.kind})
	}
	for _, one := range of {
		row := make([]any, len(fields))
		for i, f := range fields {
			row[i] = f.value(one)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// orNull returns the text, or NULL if it is empty.
func orNull(s string) any {
	if s == "" {
		return nil
	}
	return s
}

const counters = "sys.dm_os_performance_counters WHERE object_name LIKE N"

// catalog maps the FROM clauses of package sqlserver's queries to views. No other join or condition is supported.
var catalog = map[string]func(*run) tds.Result{
	"sys.dm_os_sys_info": func(i *run) tds.Result {
		return view([]time.Time{i.model.Started()},
			field[time.Time]{"sqlserver_start_time", tds.DateTime, func(t time.Time) any { return t }})
	},
	"sys.databases": databasesView,
	"sys.database_mirroring m JOIN sys.databases d ON d.database_id = m.database_id" +
		" WHERE m.mirroring_guid IS NOT NULL": mirroringView,
	"sys.database_mirroring_endpoints":                                 endpointView,
	counters + "'%:Database Mirroring%'":                               queuesView,
	counters + "'%:Databases%' AND counter_name = N'Percent Log Used'": logsView,
}

// findView finds the view of a FROM; p1 is the statement's parameter, the name of a group.
func (i *run) findView(from, p1 string) (tds.Result, bool) {
	if find, ok := catalog[from]; ok {
		return find(i), true
	}
	from = strings.TrimPrefix(from, "sys.availability_groups ag ")
	if find, ok := groupCatalog[strings.TrimSuffix(from, " WHERE ag.name = @p1")]; ok {
		return find(i, p1), true
	}
	return tds.Result{}, false
}

// systemDatabases returns the databases that every instance has.
func systemDatabases() []model.Database {
	var all []model.Database
	for n, name := range []string{"master", "tempdb", "model", "msdb"} {
		d := model.Database{
			Name: name, ID: int32(n + 1), State: "ONLINE", RecoveryModel: "SIMPLE", DelayedDurability: "DISABLED",
		}
		if name == "model" {
			d.RecoveryModel = "FULL"
		}
		all = append(all, d)
	}
	return all
}

func systemDatabase(name string) bool {
	for _, d := range systemDatabases() {
		if strings.EqualFold(d.Name, name) {
			return true
		}
	}
	return false
}

// allDatabases returns all databases. User databases get IDs after the system databases.
func (i *run) allDatabases() []model.Database {
	return append(systemDatabases(), i.model.Databases()...)
}

func databasesView(i *run) tds.Result {
	type D = model.Database
	exposed := map[string]bool{}
	for _, m := range i.model.Mirroring() {
		exposed[m.Database] = m.RoleDesc == "PRINCIPAL" && (m.Desc == "DISCONNECTED" || m.Desc == "SUSPENDED")
	}
	fields := []field[D]{
		{"name", tds.Text, func(d D) any { return d.Name }},
		{"database_id", tds.Int, func(d D) any { return int64(d.ID) }},
		{"state_desc", tds.Text, func(d D) any { return d.State }},
		{"log_reuse_wait_desc", tds.Text, func(d D) any {
			if exposed[d.Name] {
				return "DATABASE_MIRRORING"
			}
			return "NOTHING"
		}},
		{"recovery_model_desc", tds.Text, func(d D) any { return d.RecoveryModel }},
		{"r.last_log_backup_lsn", tds.Numeric, func(d D) any { return numericLSN(d.LogBackup) }},
	}
	const sqlServer2014 = 12
	if majorVersion(i.model.Options()) >= sqlServer2014 {
		fields = append(fields, field[D]{"delayed_durability_desc", tds.Text, func(d D) any { return d.DelayedDurability }})
	}
	return view(i.allDatabases(), fields...)
}

// numericLSN returns an LSN as the views show it, numeric(25,0): three numbers in a row, the last two with 10 and 5
// digits. The zero LSN is NULL.
func numericLSN(l model.LSN) any {
	if l == (model.LSN{}) {
		return nil
	}
	return fmt.Sprintf("%d%010d%05d", l.VLF, l.Block, l.Slot)
}

// endpointView returns the mirroring endpoint, if there is one.
func endpointView(i *run) tds.Result {
	type E = model.Endpoint
	var all []E
	role, state, port := i.model.EndpointState()
	if e := i.model.Catalog().State().Endpoint; e != nil && role != "" {
		all = append(all, *e)
	}
	return view(all,
		field[E]{"name", tds.Text, func(e E) any { return e.Name }},
		field[E]{"role_desc", tds.Text, func(E) any { return role }},
		field[E]{"state_desc", tds.Text, func(E) any { return state }},
		field[E]{"t.port", tds.Int, func(E) any { return int64(port) }},
		field[E]{"SUSER_NAME(e.principal_id)", tds.Text, func(e E) any { return e.Owner }},
		field[E]{"connection_auth_desc", tds.Text, func(e E) any {
			if e.Certificate == "" {
				return "NEGOTIATE"
			}
			return "CERTIFICATE"
		}},
	)
}
