//go:build linux

package instance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

func TestBindAddress(t *testing.T) {
	for _, c := range []struct{ listen, more, files, want string }{
		{":1", "", "", ""},
		{":1", "", "127.0.0.1", "*"},
		{"127.0.0.1:1", "", "", "127.0.0.1"},
		{"127.0.0.1:1", "", "127.0.0.2,127.0.0.1", "127.0.0.1"},
		{"127.0.0.1:1", "127.0.0.2,127.0.0.1", "", "127.0.0.2,127.0.0.1"},
		{"127.0.0.1:1", "127.0.0.2", "127.0.0.3", "127.0.0.2,127.0.0.1"},
		{"0.0.0.0:1", "127.0.0.2", "", "0.0.0.0"},
		{"127.0.0.1:1", "", "0.0.0.0", "127.0.0.1"},
		{"127.0.0.1:1", "", "*", "127.0.0.1"},
		{"127.0.0.2:1", "", "127.0.0.1", "127.0.0.2"},
		{"0.0.0.0:1", "", "127.0.0.2", "0.0.0.0"},
		{"[::]:1", "", "::", "::,127.0.0.1"},
	} {
		in := &Instance{cfg: conf.Config{Listen: c.listen, ListenAddresses: c.more, Advertise: "127.0.0.1:1"}}
		if got := in.BindAddress(t.Context(), map[string]string{"bind_address": c.files}); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestUnitIsRecognizedByItsOptions(t *testing.T) {
	in := &Instance{cfg: conf.Config{BinDir: t.TempDir(), DataDir: "/srv/db"}}
	const script = "#!/bin/sh\n[ $1 = --mysqld ] && echo --datadir=/srv/db/ || echo --datadir=/srv/other\n"
	if err := os.WriteFile(filepath.Join(in.cfg.BinDir, OptionsProgram), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]bool{
		"/bin/sh -c set -f; exec /usr/sbin/mariadbd":        true,
		"mariadbd --defaults-file=/x.cnf":                   false,
		"mariadbd --defaults-file=/x.cnf --datadir /srv/db": true,
		"docker run -v /run/mysqld:/run/mysqld app":         false,
		"/usr/bin/podman run mariadb /usr/sbin/mariadbd":    false,
		"monitor --watch /run/mysqld --name mysqld":         false,
		"numactl --interleave=all mariadbd":                 true,
		"mysqld_exporter":                                   false,
	} {
		if got := in.isStartedBy(t.Context(), strings.Fields(command)); got != want {
			t.Errorf("%s: got %t", command, got)
		}
	}
}
