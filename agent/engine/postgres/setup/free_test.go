//go:build linux

package setup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

func TestFreeFollowsLinkAsOwner(t *testing.T) {
	need.Root(t, "to act as another user")
	for _, uid := range []int{65534, 54321} { // with and without an account
		dir := t.TempDir()
		target, included := dir+"/linked", filepath.Join(dir, pgconf.IncludeName)
		if err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chown(dir, uid, uid),
			os.WriteFile(dir+"/PG_VERSION", nil, 0o600), os.WriteFile(included, nil, 0o600),
			os.WriteFile(target, []byte("include_dir '.'\n"), 0o600), os.Symlink(target, dir+"/postgresql.conf")); err != nil {
			t.Fatal(err)
		}
		if err := FreeCopy(dir, "", func(did string) { t.Error(did) }); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("a link to root's private file: %v", err)
		}
		err := errors.Join(os.Chmod(target, 0o644), FreeCopy(dir, "", func(string) {}))
		if err != nil || filesys.Exists(included) {
			t.Errorf("a link to a readable file was not followed: %v", err)
		}
	}
}

func TestFreeKeepsTheGateOfAManagedInstance(t *testing.T) {
	live, restored, etc, copied := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	write := func(path, text string) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	const conf, included = "/postgresql.conf", "/conf.d/" + pgconf.IncludeName
	gate := pgconf.IncludeLine(filepath.Join(live, pgconf.RestFile)) + "\n"
	write(restored+"/PG_VERSION", "")
	write(filepath.Join(live, pgconf.AgentDir, pgconf.CopyNotice), "")
	for file, text := range map[string]string{
		pgconf.RunFile: pgconf.IncludeAdmin(etc + conf), "postmaster.opts": `postgres "-c" "config_file=` + etc + conf + `"`,
	} {
		write(filepath.Join(live, file), text)
		for _, config := range []string{gate, "include_dir 'conf.d'\n"} {
			for _, dir := range []string{etc, copied} {
				write(dir+conf, config)
				write(dir+included, gate)
				if err := FreeCopy(restored, dir+conf, func(string) {}); (err != nil) != (dir == etc) {
					t.Errorf("by %s, with %q in %s: %v", file, config, dir, err)
				}
			}
		}
		write(filepath.Join(live, file), "")
	}
}
