package sqlservertest_test

import (
	"database/sql"
	"errors"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	mssql "github.com/microsoft/go-mssqldb"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// awkward is a name that breaks any statement which does not quote it.
const awkward = "a.b]; 'c  (d,"

// admin is a login's connections to an instance.
type admin struct {
	t *testing.T
	*sqlservertest.Instance
	db *sql.DB
}

// startStock starts an instance as it is after installation.
func startStock(t *testing.T, o sqlservertest.Options) admin {
	o.Endpoint, o.Ping, o.Second = sqlservertest.NoEndpoint, 20*time.Millisecond, 200*time.Millisecond
	i := sqlservertest.Start(t, o)
	return admin{t, i, i.DB(t, "master")}
}

// loginAs connects with another login.
func (a admin) loginAs(login, password string) admin {
	host, port, _ := net.SplitHostPort(a.Address())
	db, err := sql.Open("sqlserver", "encrypt=disable;server="+host+";port="+port+";user id="+login+";password="+password)
	if err != nil {
		a.t.Fatal(err)
	}
	a.t.Cleanup(func() {
		if err := db.Close(); err != nil {
			a.t.Error(err)
		}
	})
	return admin{a.t, a.Instance, db}
}

func (a admin) run(statements ...tsql.Statement) {
	a.t.Helper()
	for _, s := range statements {
		a.query(s)
	}
}

func (a admin) query(s tsql.Statement) tsql.Rows {
	a.t.Helper()
	rows, err := a.try(s)
	if err != nil {
		a.t.Fatalf("%s: %s: %v", a.Name(), s, err)
	}
	return rows
}

func (a admin) try(s tsql.Statement) (tsql.Rows, error) {
	rows, err := a.db.QueryContext(a.t.Context(), s.Text)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	columns, err := rows.Columns()
	var all tsql.Rows
	for err == nil && rows.Next() {
		values := make([]any, len(columns))
		for n := range values {
			values[n] = &values[n]
		}
		err = rows.Scan(slices.Clone(values)...)
		row := map[string]any{}
		for n, column := range columns {
			row[column] = values[n]
		}
		all = append(all, row)
	}
	return all, errors.Join(err, rows.Err())
}

func (a admin) expectError(number int32, s tsql.Statement) {
	a.t.Helper()
	var refused mssql.Error
	if _, err := a.try(s); !errors.As(err, &refused) || refused.Number != number {
		a.t.Fatalf("%s: %s: got %v (%d), want error %d", a.Name(), s, err, refused.Number, number)
	}
}

// expectRow checks that a query returns a row with these values.
func (a admin) expectRow(s tsql.Statement, want map[string]any) {
	a.t.Helper()
	rows := a.query(s)
	if !slices.ContainsFunc(rows, func(row map[string]any) bool {
		for column, value := range want {
			if got, ok := row[column]; !ok || !reflect.DeepEqual(got, value) {
				return false
			}
		}
		return true
	}) {
		a.t.Errorf("%s: no row with %v in %v", s, want, rows)
	}
}

func (a admin) expectNoRows(s tsql.Statement) {
	a.t.Helper()
	if rows := a.query(s); len(rows) > 0 {
		a.t.Errorf("%s: got %v, want no row", s, rows)
	}
}

func (a admin) freePort() int {
	_, port, _ := net.SplitHostPort(testenv.AddressFor(a.t))
	n, _ := strconv.Atoi(port)
	return n
}

func (a admin) createEndpoint(role tsql.Role) {
	a.t.Helper()
	a.run(tsql.CreateMasterKey("it's secret"), tsql.CreateCertificate("own"),
		tsql.CreateEndpoint(awkward, a.freePort(), role, "own"))
}

// trustPeer imports a peer's certificate, but does not grant CONNECT.
func (a admin) trustPeer(peer admin) {
	a.t.Helper()
	encoded, err := tsql.Bytes(peer.query(tsql.ExportCertificate("own"))[0]["encoded"])
	if err != nil {
		a.t.Fatal(err)
	}
	a.run(tsql.CreateLogin(peer.Name(), "x", nil), tsql.CreateUser(peer.Name()),
		tsql.ImportCertificate(peer.Name(), peer.Name(), encoded))
}

func raw(sql string) tsql.Statement { return tsql.Statement{Text: sql} }

func TestServerProperties(t *testing.T) {
	t.Parallel()
	a := startStock(t, sqlservertest.Options{Edition: "Standard", Version: "15.0.4430.1", Platform: "Windows", NoHADR: true})
	a.expectRow(tsql.ServerProperties(), map[string]any{
		"server_name": a.Name(), "edition": "Standard Edition (64-bit)", "engine_edition": int64(2),
		"product_version": "15.0.4430.1", "is_hadr_enabled": int64(0), "platform": "Windows",
	})
	if version := a.query(tsql.ServerProperties())[0]["version"].(string); !strings.HasPrefix(version, "Fake ") {
		t.Errorf("@@VERSION %q does not say that it is a fake", version)
	}
	startStock(t, sqlservertest.Options{Version: "11.0.7001.0"}).expectError(207, tsql.Databases())
}

func TestEndpointLifecycle(t *testing.T) {
	t.Parallel()
	a := startStock(t, sqlservertest.Options{})
	port := a.freePort()
	a.expectNoRows(tsql.Endpoints())
	a.expectNoRows(tsql.MasterKey())
	a.expectError(15581, tsql.CreateCertificate("own"))
	a.expectError(15151, tsql.CreateEndpoint("e", port, tsql.RoleAll, "own"))
	a.createEndpoint(tsql.RoleWitness)
	a.expectError(15578, tsql.CreateMasterKey("again"))
	a.expectError(7862, tsql.CreateEndpoint("second", port, tsql.RoleAll, "own"))
	a.run(tsql.SetEndpointRole(awkward, tsql.RoleAll))

	address := a.Model().EndpointAddress()
	a.Restart(t)
	a.db = a.DB(t, "master")
	a.expectRow(tsql.Endpoints(), map[string]any{
		"name": awkward, "role_desc": "ALL", "state_desc": "STARTED", "connection_auth_desc": "CERTIFICATE", "owner": "sa",
	})
	if _, err := net.Listen("tcp", address); err == nil {
		t.Error("the endpoint does not listen after a restart")
	}

	a.expectError(15580, tsql.DropMasterKey())
	for range 2 {
		a.run(tsql.DropEndpoint(awkward), tsql.DropCertificate("own"), tsql.DropUser("none"), tsql.DropLogin("none"))
	}
	a.run(tsql.DropMasterKey())
	a.expectNoRows(tsql.Certificates())
	a.expectNoRows(tsql.Endpoints())
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatalf("the dropped endpoint keeps its port: %v", err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

// In a container, peers know an instance by its host name and not by its IP address.
func TestEndpointKeepsHostName(t *testing.T) {
	t.Parallel()
	a := startStock(t, sqlservertest.Options{Listen: strings.Replace(testenv.AddressFor(t), "127.0.0.1", "localhost", 1)})
	port := a.freePort()
	a.run(tsql.CreateEndpoint("e", port, tsql.RoleAll, ""), raw("ALTER ENDPOINT e STATE = STOPPED"),
		raw("ALTER ENDPOINT e STATE = STARTED"))
	a.expectRow(tsql.Endpoints(), map[string]any{"port": int64(port)})
	if want := "TCP://localhost:" + strconv.Itoa(port); a.Endpoint() != want {
		t.Errorf("the endpoint is %s, want %s", a.Endpoint(), want)
	}
}

// Each step of setting up mirroring fails until the one before it is done.
func TestMirroringFromInstallation(t *testing.T) {
	t.Parallel()
	const db, full, log = awkward, "/share/full.bak", "/share/log.trn"
	shared := sqlservertest.Options{BackupDir: t.TempDir()}
	a, b := startStock(t, shared), startStock(t, shared)
	a.run(tsql.CreateDatabase(db), tsql.CreateTable(db, "t"), tsql.Insert(db, "t", "before"))
	a.expectError(1486, tsql.SetPartner(db, "TCP://127.0.0.1:1"))
	a.createEndpoint(tsql.RoleAll)
	b.createEndpoint(tsql.RoleAll)
	a.trustPeer(b)
	b.trustPeer(a)
	a.run(tsql.GrantConnect(awkward, b.Name()))
	toA, toB := tsql.SetPartner(db, a.Endpoint()), tsql.SetPartner(db, b.Endpoint())

	a.run(raw("ALTER DATABASE " + tsql.Name(db) + " SET RECOVERY SIMPLE"))
	a.expectError(1465, toB)
	a.run(tsql.SetRecoveryFull(db))
	a.expectRow(tsql.Databases(), map[string]any{"name": db, "recovery_model_desc": "FULL", "last_log_backup_lsn": nil})
	a.expectError(1475, toB)
	a.expectError(4214, tsql.BackupLog(db, log))
	a.run(tsql.BackupDatabase(db, full), tsql.BackupLog(db, log), tsql.BackupDatabase(db, "private.bak"))

	b.expectError(5011, toA)
	b.expectError(3201, tsql.RestoreDatabase(db, "private.bak"))
	b.expectError(3117, tsql.RestoreLog(db, log))
	b.expectError(3234, tsql.RestoreDatabase(db, full, tsql.Move{LogicalName: "other", Path: "/x"}))
	b.run(tsql.RestoreDatabase(db, full, tsql.Moves(db, a.query(tsql.DatabaseFiles(db)), "/data", "/log")...))
	a.expectError(1418, toB)
	b.run(tsql.GrantConnect(awkward, a.Name()))
	b.expectRow(tsql.EndpointGrants(), map[string]any{"grantee": a.Name(), "state_desc": "GRANT"})
	a.expectError(1416, toB)
	b.run(toA)
	a.expectError(1478, toB)
	b.run(tsql.PartnerOff(db), tsql.RestoreLog(db, log), toA)
	a.run(toB, tsql.PartnerTimeout(db, 60))
	sqlservertest.Synchronized(t, a.Instance, db)

	a.run(tsql.SetDelayedDurability(db, tsql.DurabilityAllowed), raw("ALTER DATABASE "+tsql.Name(db)+" SET PARTNER FAILOVER"))
	sqlservertest.Eventually(t, "the mirror serves", func() (bool, string) {
		return b.Model().Access(db, true) == nil, "no access"
	})
	b.expectRow(tsql.Select(db, "t"), map[string]any{"v": "before"})
	b.expectRow(tsql.Databases(), map[string]any{"name": db, "delayed_durability_desc": "ALLOWED"})

	b.expectError(1468, tsql.SetOffline(db))
	b.expectError(3743, tsql.DropDatabase(db))
	b.run(tsql.PartnerOff(db), tsql.DisconnectUsers(db), tsql.DropDatabase(db), tsql.DropDatabase(db))
	b.run(tsql.CreateDatabase(db), tsql.DeleteBackup(full))
	b.expectError(208, tsql.Select(db, "t"))
	b.expectError(3201, tsql.RestoreDatabase("copy", full))
}

func TestGroupFromInstallation(t *testing.T) {
	t.Parallel()
	all := []admin{
		startStock(t, sqlservertest.Options{Edition: "Standard"}), startStock(t, sqlservertest.Options{Edition: "Standard"}),
		startStock(t, sqlservertest.Options{Edition: "Express"}),
	}
	a, b, c := all[0], all[1], all[2]
	a.createEndpoint(tsql.RoleAll)
	b.createEndpoint(tsql.RoleAll)
	c.createEndpoint(tsql.RoleWitness)
	c.expectError(7878, tsql.SetEndpointRole(awkward, tsql.RoleAll))
	g := tsql.Group{Name: "g", Databases: []string{"app"}, Basic: true, LeaseSeconds: 600}
	for _, one := range all {
		g.Replicas = append(g.Replicas,
			tsql.Replica{Server: one.Name(), EndpointURL: one.Endpoint(), ConfigurationOnly: one == c})
		for _, peer := range all {
			if peer != one {
				one.trustPeer(peer)
				one.run(tsql.GrantConnect(awkward, peer.Name()))
			}
		}
	}
	a.run(tsql.CreateDatabase("app"))
	a.expectError(1475, tsql.CreateGroup(g))
	a.run(tsql.BackupDatabase("app", tsql.NullDevice), tsql.CreateGroup(g))
	c.run(tsql.JoinGroup("g"))
	b.run(tsql.JoinGroup("g"), tsql.GrantCreateAnyDatabase("g"))
	sqlservertest.Eventually(t, "app is seeded", func() (bool, string) { return len(b.Model().Databases()) == 1, "missing" })
	a.expectRow(tsql.Groups(), map[string]any{"name": "g", "cluster_type_desc": "EXTERNAL", "db_failover": true, "basic_features": true})
	a.expectRow(tsql.GroupDatabases(), map[string]any{"group_name": "g", "database_name": "app"})

	a.expectError(3752, tsql.DropDatabase("app"))
	for _, one := range all {
		one.run(tsql.DropGroup("g"), tsql.DropGroup("g"), tsql.DropDatabase("app"))
		one.expectNoRows(tsql.Groups())
	}
}

func TestPermissions(t *testing.T) {
	t.Parallel()
	principal, mirror := sqlservertest.Start(t, fastOptions()), sqlservertest.Start(t, fastOptions())
	sqlservertest.Mirror(t, []string{"app"}, principal, mirror, nil, longPartnerTimeout)
	a, b := admin{t, principal, principal.DB(t, "master")}, admin{t, mirror, mirror.DB(t, "master")}
	a.run(tsql.CreateLogin("agent", "first", nil))
	agent := a.loginAs("agent", "first")
	agent.expectRow(tsql.Me(), map[string]any{"login_name": "agent", "is_sysadmin": int64(0)})
	agent.expectError(15247, tsql.AddSysadmin("agent"))

	started, timeout := raw("SELECT sqlserver_start_time FROM sys.dm_os_sys_info"), tsql.PartnerTimeout("app", 60)
	agent.expectError(300, started)
	agent.expectError(5011, timeout)
	agent.expectError(15151, tsql.SetDBFailover("g"))
	agent.expectNoRows(tsql.Endpoints())
	for _, p := range []tsql.Permission{tsql.ViewServerState, tsql.ViewAnyDefinition, tsql.AlterAnyDatabase} {
		a.run(tsql.GrantServer(p, "agent"))
		agent.expectRow(tsql.MyPermissions(), map[string]any{"permission_name": string(p)})
	}
	agent.run(started, timeout)
	agent.expectRow(tsql.Endpoints(), map[string]any{"name": "Mirroring"})

	agent.expectError(916, tsql.ProbeRows("app"))
	a.expectError(208, tsql.ProbeRows("app"))
	probe := tsql.CreateProbe("app", "agent")
	a.run(probe[:len(probe)-1]...)
	agent.expectError(229, tsql.ProbePermission("app"))
	a.run(probe...)
	agent.run(tsql.ProbePermission("app"))
	agent.expectRow(tsql.ProbeRows("app"), map[string]any{"n": int64(1)})

	// The mirror is invisible outside sysadmin, and the database's user belongs to the SID, not to the name.
	b.run(tsql.CreateLogin("agent", "first", nil))
	b.loginAs("agent", "first").expectNoRows(raw("SELECT m.mirroring_role_desc" + mirrored))
	a.run(raw("ALTER DATABASE app SET PARTNER FAILOVER"))
	sqlservertest.Eventually(t, "the mirror serves", func() (bool, string) {
		return b.Model().Access("app", true) == nil, "no access"
	})
	b.loginAs("agent", "first").expectError(916, tsql.ProbeRows("app"))
	b.expectError(15434, tsql.DropLogin("agent"))
	logins := agent.query(tsql.Logins())
	sid, err := tsql.Bytes(logins[len(logins)-1]["sid"])
	if err != nil {
		t.Fatal(err)
	}
	b.run(tsql.KillSessions("agent"), tsql.DropLogin("agent"), tsql.CreateLogin("agent", "first", sid))
	b.loginAs("agent", "first").run(tsql.ProbePermission("app"))
}

func TestPasswordChangeOutlastsShutdown(t *testing.T) {
	t.Parallel()
	a := startStock(t, sqlservertest.Options{})
	a.run(tsql.CreateLogin("agent", "first", nil), raw("ALTER LOGIN agent DISABLE"), tsql.SetPassword("sa", "second"))
	if _, err := a.try(tsql.Shutdown()); err == nil {
		t.Error("the connection outlived SHUTDOWN")
	}
	<-a.Ended()
	a.Restart(t)
	a.loginAs("sa", "fake").expectError(18456, tsql.Me())
	a.loginAs("agent", "first").expectError(18470, tsql.Me())
	a.loginAs("sa", "second").run(tsql.EnableLogin("agent"))
	a.loginAs("agent", "first").run(tsql.Me())
}

func TestDatabaseStates(t *testing.T) {
	t.Parallel()
	a := startStock(t, sqlservertest.Options{})
	a.run(tsql.CreateDatabase("app"), tsql.CreateTable("app", "t"), tsql.SetOffline("app"))
	a.expectRow(tsql.Databases(), map[string]any{"name": "app", "state_desc": "OFFLINE"})
	a.expectError(942, tsql.Select("app", "t"))
	a.run(tsql.SetOnline("app"), tsql.SlowInsert("app", "t", "late", time.Second))
	admin{t, a.Instance, a.DB(t, "app")}.expectRow(tsql.Select("app", "t"), map[string]any{"v": "late"})
	a.expectError(3702, tsql.DropDatabase("app"))
	a.run(tsql.DisconnectUsers("app"), tsql.DropDatabase("app"))
}

// Statements from a contributed transcript must not reach the files of the machine that replays it.
func TestBackupsStayInTheFakesDirectories(t *testing.T) {
	t.Parallel()
	outside := filepath.Join(t.TempDir(), "app.bak")
	a := startStock(t, sqlservertest.Options{})
	a.run(tsql.CreateDatabase("app"), tsql.BackupDatabase("app", outside), tsql.RestoreDatabase("copy", outside))
	if _, err := os.Stat(outside); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the fake wrote to the path in a statement: %v", err)
	}
}
