//go:build !windows

package service

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFindReadsConf(t *testing.T) {
	root := t.TempDir()
	if found, err := findBelow(root); err != nil || len(found) != 0 {
		t.Fatalf("without the package: %v, %v", found, err)
	}
	write := func(path, text string) {
		path = filepath.Join(root, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("opt/mssql/bin/sqlservr", "")
	for _, c := range []struct {
		conf, host string
		port       int
	}{
		{"", "", 1433},
		{"[sqlagent]\ntcpport = 1\n[network]\r\n# tcpport = 2\r\nTcpPort=1533\r\n", "", 1533},
		{"[network]\nipaddress = 0.0.0.0\n", "", 1433},
		{"[network]\nipaddress = 10.0.0.1\ntcpport = 1533\n", "10.0.0.1", 1533},
		{"[network]\nipaddress = 127.0.0.1\n", "127.0.0.1", 1433},
	} {
		if c.conf != "" {
			write("var/opt/mssql/mssql.conf", c.conf)
		}
		found, err := findBelow(root)
		if err != nil || len(found) != 1 {
			t.Fatalf("%q: %v, %v", c.conf, found, err)
		}
		host, port := found[0].Listen()
		if host != c.host || port != c.port || found[0].LoopbackOnly() != (c.host == "127.0.0.1") {
			t.Errorf("%q: got %+v, want %s:%d", c.conf, found[0], c.host, c.port)
		}
	}
	write("proc/7/stat", "7 (sqlservr) S 6 7")
	write("proc/7/cgroup", "0::/system.slice/docker.service\n")
	write("proc/8/stat", "8 (sqlservr) S 1 8")
	write("proc/8/cgroup", "0::/system.slice/sales.service\n")
	write("proc/8/environ", "LANG=C\x00MSSQL_TCP_PORT=1633\x00")
	if found, err := findBelow(root); err != nil || found[0].Service != "sales.service" || found[0].Port != 1633 {
		t.Errorf("got %+v, %v, want the running server's unit and port", found, err)
	}
}
