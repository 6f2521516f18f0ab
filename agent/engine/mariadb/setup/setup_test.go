//go:build linux

package setup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

func TestConfigFromOptions(t *testing.T) {
	program := filepath.Join(t.TempDir(), "mariadbd")
	const script = "#!/bin/sh\necho 'datadir   /var/lib/mariadb/'; echo 'socket   /var/lib/mysql/mysql.sock'\n"
	if err := errors.Join(os.WriteFile(program, []byte(script), 0o755),
		os.Chmod(filepath.Dir(filepath.Dir(program)), 0o755)); err != nil {
		t.Fatal(err)
	}
	for options, want := range map[string][4]string{
		"": {"/var/lib/mariadb", "/var/lib/mysql/mysql.sock", ":3306"},
		"--datadir=/srv/db/\n--socket=/srv/s\n--bind-address=10.0.0.1\n--port=3307\n": {"/srv/db", "/srv/s", "10.0.0.1:3307"},
		"--bind-address=127.0.0.1\n": {"/var/lib/mariadb", "/var/lib/mysql/mysql.sock", ":3306"},
		"--bind-address=::1,fd00::1,10.0.0.1\n--socket=s\n": {"/var/lib/mariadb", "/var/lib/mariadb/s", "[fd00::1]:3306",
			"::1,fd00::1,10.0.0.1"},
	} {
		set := conf.ParseOptions(options)
		if err := addCompiledDefaults(t.Context(), program, set); err != nil {
			t.Fatal(err)
		}
		c := configFromOptions(set)
		if got := [4]string{c.DataDir, c.Socket, c.Listen, c.ListenAddresses}; got != want {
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
	}{"data": {"mysql", true}, "ready for a copy": {"", true}, "something else": {"notes.txt", false}} {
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
