//go:build unix

package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

func TestCloseAtRest(t *testing.T) {
	const another = 12345
	chmod := func(name string, mode os.FileMode) func(string) error {
		return func(base string) error { return os.Chmod(filepath.Join(base, name), mode) }
	}
	chown := func(name string) func(string) error {
		return func(base string) error { return os.Chown(filepath.Join(base, name), another, -1) }
	}
	for _, tt := range []struct {
		name   string
		change func(base string) error
		root   bool // the setup requires root
		want   []string
	}{
		{"as created by the agent", func(string) error { return nil }, false, nil},
		{"not created yet", func(base string) error { return os.RemoveAll(base) }, false, nil},
		{"subdirectory of another user", func(base string) error {
			return os.Mkdir(filepath.Join(base, "run", "other"), 0o755)
		}, false, nil},
		{"link", func(base string) error { return os.Symlink("/none", filepath.Join(base, "run", "link")) }, false, nil},
		{"state directory of another user", chown("state"), true, []string{"state_dir", "belongs to user 12345", "chown 0 "}},
		{"epoch file of another user", chown("state/main.epoch"), true, []string{"main.epoch belongs to user"}},
		{"SQL Server's password for others", chmod("sqlserver", 0o640), false,
			[]string{"password_file of instance s", "mode 0640"}},
		{"SQL Server's password of another user", chown("sqlserver"), true,
			[]string{"password_file of instance s", "chown 0 "}},
		{"passfile for others", chmod("passfile", 0o604), false, []string{"replication_passfile of instance p", "mode 0604"}},
		{"passfile of the database's user", chown("passfile"), true, nil},
		{"MariaDB's password for others", chmod("mariadb", 0o604), false,
			[]string{"password_file of instance m", "mode 0604"}},
		{"MariaDB's replication password for others", chmod("replication", 0o640), false,
			[]string{"replication_password_file of instance m", "mode 0640"}},
		{"all at once", func(base string) error {
			return errors.Join(chmod("sqlserver", 0o644)(base), chmod("passfile", 0o644)(base))
		}, false, []string{"password_file", "replication_passfile"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.root {
				need.Root(t, "chown")
			}
			c := closedHost(t)
			if err := tt.change(filepath.Dir(c.StateDir)); err != nil {
				t.Fatal(err)
			}
			_, err := c.RestrictPermissions()
			if tt.want == nil && err != nil || tt.want != nil && err == nil {
				t.Fatalf("got %v, want %q", err, tt.want)
			}
			for _, text := range tt.want {
				if !strings.Contains(err.Error(), text) {
					t.Errorf("got %v, want %q", err, text)
				}
			}
		})
	}
}

// TestOwnFilesAreClosed: a copy or a umask has left the agent's own files open. That must not keep it from starting: a
// primary would lose its lease.
func TestOwnFilesAreClosed(t *testing.T) {
	c := closedHost(t)
	modes := map[string]os.FileMode{"state": 0o750, "run": 0o711, "state/main.epoch": 0o644, "run/main.mark": 0o602}
	base := filepath.Dir(c.StateDir)
	for name, mode := range modes {
		if err := os.Chmod(filepath.Join(base, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	if open, err := c.ExposedFiles(); err != nil || len(open) != len(modes) {
		t.Errorf("found %q, %v", open, err)
	}
	closed, err := c.RestrictPermissions()
	if text := strings.Join(closed, "\n"); err != nil || len(closed) != len(modes) ||
		!strings.Contains(text, "file in state_dir "+c.StateDir+"/main.epoch (mode 0644)") {
		t.Errorf("restricted %q, %v", closed, err)
	}
	for name := range modes {
		info, err := os.Stat(filepath.Join(base, name))
		if err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s: %v, %v", name, info.Mode(), err)
		}
	}
}

// closedHost returns a host with correct permissions, and an instance of each engine that has a password.
func closedHost(t *testing.T) Config {
	t.Helper()
	base := t.TempDir()
	at := func(name string) string { return filepath.Join(base, name) }
	err := errors.Join(os.Mkdir(at("state"), 0o700), os.Mkdir(at("run"), 0o700))
	for _, file := range []string{"state/main.epoch", "run/main.mark", "sqlserver", "passfile", "mariadb", "replication"} {
		err = errors.Join(err, os.WriteFile(at(file), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	p, s := Instance{Name: "p", Engine: EnginePostgres}, Instance{Name: "s", Engine: EngineMirroring}
	p.Postgres.ReplicationPassfile, s.SQLServer.PasswordFile = at("passfile"), at("sqlserver")
	m := Instance{Name: "m", Engine: EngineMariaDB}
	m.MariaDB.PasswordFile, m.MariaDB.ReplicationPasswordFile = at("mariadb"), at("replication")
	return Config{StateDir: at("state"), RunDir: at("run"), Instances: []Instance{p, s, m}}
}
