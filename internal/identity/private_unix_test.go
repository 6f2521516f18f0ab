//go:build unix

package identity_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
	"github.com/witnessd/witnessd/test/need"
)

// TestOpenFiles: a key that others can read is refused. Writable files are as harmful, but only cause a warning.
func TestOpenFiles(t *testing.T) {
	const another = 12345
	home := identitytest.New(t, "house")
	dir := func(f identity.Files) string { return filepath.Dir(f.CA) }
	for _, tt := range []struct {
		name             string
		change           func(identity.Files) error
		root             bool // requires root
		refused, warning string
	}{
		{"as created", func(identity.Files) error { return nil }, false, "", ""},
		{"files that others may read", func(f identity.Files) error { return os.Chmod(f.CA, 0o644) }, false, "", ""},
		{"key that others may read", func(f identity.Files) error { return os.Chmod(f.Key, 0o640) }, false, "chmod 600", ""},
		{"key of another user", func(f identity.Files) error { return os.Chown(f.Key, another, -1) }, true, "",
			"user 12345 owns "},
		{"group-writable CA file", func(f identity.Files) error {
			return errors.Join(os.Chown(f.CA, -1, another), os.Chmod(f.CA, 0o664))
		}, true, "", "ca.crt (mode 0664): chmod go-w "},
		{"CA file writable by the owner's own group", func(f identity.Files) error {
			return errors.Join(os.Chown(f.CA, -1, os.Geteuid()), os.Chmod(f.CA, 0o664))
		}, true, "", ""},
		{"CA file of another user", func(f identity.Files) error { return os.Chown(f.CA, another, -1) }, true, "",
			"user 12345 owns "},
		{"world-writable CRL", func(f identity.Files) error { return os.Chmod(f.Revoked, 0o666) }, false, "",
			"revoked.crl (mode 0666)"},
		{"world-writable directory", func(f identity.Files) error { return os.Chmod(dir(f), 0o777) }, false, "",
			"(mode 0777)"},
		{"sticky directory", func(f identity.Files) error {
			return os.Chmod(dir(f), 0o777|os.ModeSticky)
		}, false, "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if tt.root {
				need.Root(t, "chown")
			}
			f := home.Files(identity.Identity{Kind: identity.Host, Name: "db1"}, hour)
			if err := tt.change(f); err != nil {
				t.Fatal(err)
			}
			k, err := identity.Open(f, identity.Host, nil)
			if tt.refused != "" {
				if err == nil || !strings.Contains(err.Error(), tt.refused) {
					t.Errorf("got %v, want %q", err, tt.refused)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if k.Broken() {
				t.Error("loaded files are reported as broken")
			}
			if got := k.Trouble(); !strings.Contains(got, tt.warning) || tt.warning == "" && got != "" {
				t.Errorf("got %q, want %q", got, tt.warning)
			}
		})
	}
}
