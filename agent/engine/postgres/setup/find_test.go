//go:build linux

package setup

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// TestFind checks that Debian and Red Hat clusters and a running server with a custom path are each found once.
func TestFind(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	check(t, err)
	write := func(name, text string) string {
		path := filepath.Join(root, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o755))
		check(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	if got := findBelow(root, nil); len(got) != 0 {
		t.Errorf("got %+v, want nothing", got)
	}
	own := filepath.Join(root, "srv/hr")
	main := write("etc/postgresql/15/main/postgresql.conf", "port = 5000\ninclude_dir = 'conf.d'\n")
	write("etc/postgresql/15/main/conf.d/site.conf", "port = 5433 # its own\nlisten_addresses = 'localhost, 10.0.0.1'\n")
	hr := write("etc/postgresql/17/hr/postgresql.conf", "data_directory = '"+own+"'\n")
	write("etc/postgresql/17/gone/postgresql.conf", "")
	for _, dir := range []string{"var/lib/postgresql/15/main", "srv/hr", "var/lib/pgsql/16/data", "opt/pg"} {
		write(dir+"/PG_VERSION", "15\n")
	}
	write("var/lib/pgsql/16/data/postgresql.conf", "port = 6000\nport = 6001\n")
	got := findBelow(root, []string{filepath.Join(root, "opt/pg"), own})
	want := []struct{ data, config, listen string }{
		{"var/lib/postgresql/15/main", main, "10.0.0.1:5433"}, {"srv/hr", hr, ":5432"},
		{"var/lib/pgsql/16/data", "", ":6001"}, {"opt/pg", "", ":5432"},
	}
	if len(got) != len(want) {
		t.Fatalf("found %+v", got)
	}
	for i, w := range want {
		c := got[i]
		if c.DataDir != filepath.Join(root, w.data) || c.ConfigFile != w.config || c.Listen != w.listen || c.OSUser == "" {
			t.Errorf("got %+v, want %+v", c, w)
		}
		c.Advertise = "db1:5432"
		check(t, c.Validate())
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestListenersKept checks that a start by the agent has the addresses and sockets that the server had.
func TestListenersKept(t *testing.T) {
	for _, c := range []struct{ addresses, sockets, wantAddresses, wantSockets string }{
		{addresses: "localhost, 10.0.0.1,fd00::1", sockets: `/run/a, "/b,c", @d`},
		{addresses: "::", sockets: "., /tmp"},
		{addresses: "0.0.0.0, ::", sockets: "/tmp/"},
		{addresses: "::1, 0.0.0.0", sockets: "/data, /tmp"},
		{"localhost, ::1", ".", "*", "/var/run/postgresql, ."},
	} {
		in := &instance.Instance{Cfg: instance.Default()}
		in.Cfg.DataDir = "/data"
		setListeners(&in.Cfg, map[string]string{"listen_addresses": c.addresses, socketSetting: c.sockets})
		got := in.ListenSettings()
		if got[0].Value != cmp.Or(c.wantAddresses, c.addresses) || got[2].Value != cmp.Or(c.wantSockets, c.sockets) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
