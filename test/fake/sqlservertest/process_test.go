package sqlservertest_test

import (
	"bufio"
	"database/sql"
	"os"
	osexec "os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// startProcess starts fakesql, and returns it with the addresses that it printed.
func startProcess(t *testing.T, arguments ...string) (p *osexec.Cmd, clients, endpoint string) {
	t.Helper()
	p = osexec.Command(sqlservertest.Build(t), arguments...)
	p.Stderr = os.Stderr
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = p.Process.Kill()
		_ = p.Wait()
	})
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatalf("no line: %v", err)
	}
	for word := range strings.FieldsSeq(line) {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "clients":
			clients = value
		case "endpoint":
			endpoint = value
		}
	}
	return p, clients, endpoint
}

func open(t *testing.T, address, database string) *sql.DB {
	t.Helper()
	host, port, _ := strings.Cut(address, ":")
	db, err := sql.Open("sqlserver", "server="+host+";port="+port+";user id=it;password=is:fake;encrypt=disable;database="+database)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

// One of two mirroring processes is killed. Its acknowledged commits must be on the other, and on itself after a
// restart.
func TestProcesses(t *testing.T) {
	dir := t.TempDir()
	start := func(name, listen, endpoint string) (*osexec.Cmd, string, string) {
		return startProcess(t, "--dir", filepath.Join(dir, name), "--name", name, "--listen", listen,
			"--endpoint", endpoint, "--ping", "20ms", "--login", "it:is:fake")
	}
	a, aClients, aEndpoint := start("a", testenv.AddressFor(t), testenv.AddressFor(t))
	b, bClients, bEndpoint := start("b", testenv.AddressFor(t), testenv.AddressFor(t))
	execSQL(t, open(t, aClients, ""), "CREATE DATABASE app")
	execSQL(t, open(t, aClients, ""), "CREATE TABLE app.dbo.t (v int)")
	execSQL(t, open(t, aClients, "app"), "INSERT INTO t VALUES (1)")
	execSQL(t, open(t, bClients, ""), "ALTER DATABASE app SET PARTNER = N'"+aEndpoint+"'")
	execSQL(t, open(t, aClients, ""), "ALTER DATABASE app SET PARTNER = N'"+bEndpoint+"'")
	state := func(clients string) string {
		return strings.Join(queryTexts(t, open(t, clients, ""), "SELECT m.mirroring_role_desc, m.mirroring_state_desc"+mirrored), ",")
	}
	becomes := func(clients, want string) {
		t.Helper()
		sqlservertest.Eventually(t, want, func() (bool, string) {
			now := state(clients)
			return now == want, now
		})
	}
	becomes(aClients, "PRINCIPAL|SYNCHRONIZED")
	becomes(bClients, "MIRROR|SYNCHRONIZED")
	execSQL(t, open(t, aClients, "app"), "INSERT INTO t VALUES (2)")

	if err := a.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = a.Wait()
	becomes(bClients, "MIRROR|DISCONNECTED")
	execSQL(t, open(t, bClients, ""), "ALTER DATABASE app SET PARTNER FORCE_SERVICE_ALLOW_DATA_LOSS")
	want(t, "on b", queryTexts(t, open(t, bClients, "app"), "SELECT v FROM t"), "1", "2")

	_, aClients, _ = start("a", aClients, strings.TrimPrefix(aEndpoint, "TCP://"))
	becomes(aClients, "MIRROR|SUSPENDED")
	execSQL(t, open(t, bClients, ""), "ALTER DATABASE app SET PARTNER RESUME")
	becomes(aClients, "MIRROR|SYNCHRONIZED")
	want(t, "still on b", queryTexts(t, open(t, bClients, "app"), "SELECT v FROM t"), "1", "2")

	if err := b.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := b.Wait(); err != nil {
		t.Errorf("b did not exit cleanly: %v", err)
	}
	becomes(aClients, "MIRROR|DISCONNECTED")
}
