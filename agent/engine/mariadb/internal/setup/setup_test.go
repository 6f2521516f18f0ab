//go:build linux

package setup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/conf"
)

func TestConfigFromOptions(t *testing.T) {
	for options, want := range map[string][3]string{
		"": {"/var/lib/mysql", "/run/mysqld/mysqld.sock", ":3306"},
		"--datadir=/srv/db/\n--socket=/srv/s\n--bind-address=10.0.0.1\n--port=3307\n": {"/srv/db", "/srv/s", "10.0.0.1:3307"},
		"--bind-address=127.0.0.1\n": {"/var/lib/mysql", "/run/mysqld/mysqld.sock", ":3306"},
	} {
		c := configFromOptions(conf.ParseOptions(options))
		if got := [3]string{c.DataDir, c.Socket, c.Listen}; got != want {
			t.Errorf("%q: %v", options, got)
		}
	}
}

func TestCheckEmpty(t *testing.T) {
	c := conf.Default()
	c.DataDir = t.TempDir()
	if err := CheckEmpty(c); err != nil {
		t.Fatal(err)
	}
	c.DataDir = "/"
	if err := CheckEmpty(c); err == nil {
		t.Error("a non-empty directory counts as empty")
	}
}

// TestStatDatabase checks that a data directory is still found after it was emptied for a clone.
func TestStatDatabase(t *testing.T) {
	for name, test := range map[string]struct {
		file string
		want bool
	}{"data": {"ibdata1", true}, "ready for a copy": {"", true}, "something else": {"notes.txt", false}} {
		dir := t.TempDir()
		if test.file != "" {
			if err := os.WriteFile(filepath.Join(dir, test.file), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := statDatabase(dir); (err == nil) != test.want {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := statDatabase(filepath.Join(t.TempDir(), "missing")); err == nil {
		t.Error("a missing directory was accepted")
	}
}
