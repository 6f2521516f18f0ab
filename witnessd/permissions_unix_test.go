//go:build unix

package witnessd

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/witnessd/webhook"
)

func TestCheckAtRest(t *testing.T) {
	const another = 12345
	for _, tt := range []struct {
		name   string
		change func(dir, secret string) error
		root   bool // the setup needs root
		want   []string
	}{
		{"as the program makes it", func(string, string) error { return nil }, false, nil},
		{"not there yet", func(dir, _ string) error { return os.RemoveAll(dir) }, false, nil},
		{"directory for the group", chmod(".", 0o750), false, []string{"is accessible to other users (mode 0750)", "chmod -R go= "}},
		{"directory that others may enter", chmod(".", 0o701), false, []string{"is accessible to other users (mode 0701)"}},
		{"log for others", chmod("raft.db", 0o604), false, []string{"raft.db in the data directory is accessible", "(mode 0604)"}},
		{"format that the group may write", chmod("format", 0o620), false, []string{"format in the data directory"}},
		{"snapshot of an earlier release", chmod("snapshots/1-2-3/state.bin", 0o644), false, nil},
		{"snapshots of an earlier release", chmod("snapshots", 0o755), false, nil},
		{"snapshots by another name", func(dir, _ string) error {
			return os.Mkdir(filepath.Join(dir, "snapshots2"), 0o755)
		}, false, []string{"snapshots2"}},
		{"a file system's own", func(dir, _ string) error {
			lost := filepath.Join(dir, "lost+found")
			return errors.Join(os.Mkdir(lost, 0o700), os.Chown(lost, another, -1))
		}, true, nil},
		{"directory of another user", chown("."), true, []string{"belongs to user 12345", "chown -R 0 "}},
		{"log of another user", chown("raft.db"), true, []string{"raft.db belongs to user 12345", "chown -R 0 "}},
		{"snapshot of another user", chown("snapshots/1-2-3/state.bin"), true, []string{"state.bin belongs to"}},
		{"secret for others", func(_, secret string) error { return os.Chmod(secret, 0o640) }, false,
			[]string{"secret_file of webhook pager", "mode 0640", "chmod 0600 ", "replace the secret"}},
		{"secret of another user", func(_, secret string) error { return os.Chown(secret, another, -1) }, true,
			[]string{"secret_file of webhook pager", "chown 0 "}},
		{"no secret", func(_, secret string) error { return os.Remove(secret) }, false, nil},
		{"both at once", func(dir, secret string) error {
			return errors.Join(os.Chmod(dir, 0o755), os.Chmod(secret, 0o644))
		}, false, []string{"data directory", "secret_file"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.root {
				need.Root(t, "chown")
			}
			dir, secret := closedDir(t)
			if err := tt.change(dir, secret); err != nil {
				t.Fatal(err)
			}
			err := Config{DataDir: dir, Webhooks: []Webhook{{Name: "pager", SecretFile: secret}}}.CheckPermissions()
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

// TestOpenConfiguration: the node warns at startup if other users can write its configuration.
func TestOpenConfiguration(t *testing.T) {
	path := filepath.Join(t.TempDir(), "witnessd.yaml")
	if err := errors.Join(os.Chmod(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for mode, wantWarning := range map[os.FileMode]bool{0o600: false, 0o644: false, 0o666: true} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		var log strings.Builder
		n := &Node{config: Config{File: path}, log: slog.New(slog.NewTextHandler(&log, nil))}
		n.logIdentity(t.Context())
		if strings.Contains(log.String(), "chmod go-w "+path) != wantWarning {
			t.Errorf("mode %04o: logged\n%s", mode, &log)
		}
	}
}

// TestLinkedDataDir: the permissions of a symlink's target are checked, not those of the link.
func TestLinkedDataDir(t *testing.T) {
	dir, _ := closedDir(t)
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	c := Config{DataDir: link}
	if err := c.CheckPermissions(); err != nil {
		t.Error(err)
	}
	for _, name := range []string{".", "raft.db"} {
		open, closed := chmod(name, 0o755), chmod(name, 0o700)
		if err := open(dir, ""); err != nil {
			t.Fatal(err)
		}
		if err := c.CheckPermissions(); err == nil {
			t.Errorf("%s is accessible to others behind a symlink, but was accepted", name)
		}
		if err := closed(dir, ""); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDocumentedSecret: the documented command creates a webhook key file that a node accepts, even under a
// permissive umask. The command for the next key appends to that file.
func TestDocumentedSecret(t *testing.T) {
	who, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(t.TempDir(), "pager.secret")
	for n, place := range [][2]string{
		{"../docs/guides/monitoring.md", "| install "}, {"../docs/guides/monitoring.md", ">> /etc/witnessd/pager.secret"},
	} {
		text, err := os.ReadFile(place[0])
		if err != nil {
			t.Fatal(err)
		}
		i := strings.Index(string(text), place[1])
		if i < 0 {
			t.Fatalf("%s does not contain %q", place[0], place[1])
		}
		command := string(text[strings.LastIndex(string(text[:i]), "printf "):])
		command = command[:strings.Index(command, "pager.secret")+len("pager.secret")]
		command = strings.NewReplacer(`\|`, "|", "/etc/witnessd/pager.secret", secret, "-o witnessd", "-o "+who.Uid).Replace(command)
		if out, err := exec.CommandContext(t.Context(), "sh", "-c", "umask 022; "+command).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command, err, out)
		}
		if err := (Config{DataDir: t.TempDir() + "/none", Webhooks: []Webhook{{Name: "pager", SecretFile: secret}}}).CheckPermissions(); err != nil {
			t.Error(err)
		}
		if keys, err := webhook.ReadKeys(secret); err != nil || len(keys) != n+1 {
			t.Errorf("%d keys after %s: %v", len(keys), command, err)
		}
	}
}

// closedDir creates a data directory with the modes that a node sets, and a secret file next to it.
func closedDir(t *testing.T) (dir, secret string) {
	t.Helper()
	base := t.TempDir()
	dir, secret = filepath.Join(base, "data"), filepath.Join(base, "secret")
	err := os.MkdirAll(filepath.Join(dir, "snapshots", "1-2-3"), 0o700)
	for _, file := range []string{
		secret, filepath.Join(dir, "raft.db"), filepath.Join(dir, "format"), filepath.Join(dir, "snapshots/1-2-3/state.bin"),
	} {
		err = errors.Join(err, os.WriteFile(file, nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir, secret
}

func chmod(name string, mode os.FileMode) func(string, string) error {
	return func(dir, _ string) error { return os.Chmod(filepath.Join(dir, name), mode) }
}

func chown(name string) func(string, string) error {
	return func(dir, _ string) error { return os.Chown(filepath.Join(dir, name), 12345, -1) }
}
