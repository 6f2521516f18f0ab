//go:build linux

package postgres

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

// newOfflineFollower returns a follower without a server. Beside "data" is "data.cloned", with the primary's files.
// The function runs a script as root in their parent directory.
func newOfflineFollower(t *testing.T) (*follower, func(script string)) {
	t.Helper()
	need.Root(t, "files of two users")
	user, err := dbuser.Lookup("nobody", "PostgreSQL")
	dir := t.TempDir()
	check(t, errors.Join(err, os.Chmod(filepath.Dir(dir), 0o755)))
	in := &instance.Instance{Cfg: Config{DataDir: dir + "/data"}, User: user, Log: testLogger(t)}
	run := func(script string) {
		t.Helper()
		runTool(t, "sh", "-exc", `cd "$0"; `+script, dir)
	}
	run(`mkdir data data.cloned; echo '# own' | tee data/postgresql.conf >data/pg_hba.conf; cd data.cloned
		echo "include 'more.conf'" >postgresql.conf; echo '# primary' | tee more.conf >pg_hba.conf; chown -R nobody: ..`)
	return &follower{Engine: &Engine{cfg: &in.Cfg, inst: in, user: user, log: in.Log}, reclone: true}, run
}

func restoreIntoClone(t *testing.T, f *follower) {
	t.Helper()
	files, err := dbuser.Open(f.cfg.DataDir+instance.ClonedSuffix, f.user)
	check(t, err)
	defer files.Close()
	check(t, errors.Join(f.repairOwn(files.Root.Name()), f.restoreLayout(files), f.dropSavedOwnFiles()))
}

func TestHostFilesAfterFaults(t *testing.T) {
	const stash = "mkdir data.host-files; echo x >data.host-files/dump; "
	for name, c := range map[string]struct{ before, after, want string }{
		"rewound copy deleted": {"", stash + "rm -r data", "test -s data.cloned/dump; test ! -e data.host-files*"},
		"data put back":        {"", stash, "test -s data.host-files-*/dump"},
		"stash half filled":    {"touch data/notes", stash + "mv data data.rewinding", "cd data.cloned; ls dump notes"},
		"stash is a link": {
			"", "mv data data.rewinding; mkdir other; touch other/x; ln -s other data.host-files", "test ! -e data.cloned/x",
		},
		"owned by root": {
			"mkdir data/log; chown -R root: data; chmod -R o= data", "",
			`cd data.cloned; grep own pg_hba.conf; test -z "$(find . -user root)"`,
		},
		"same names in a subdirectory": {
			`for d in data data.cloned; do mkdir $d/sub; echo $d >$d/sub/run; printf "$d\n\0" >$d/sub/index; done
			touch data/sub/grown; cp data.cloned/sub/index data.cloned/sub/grown`, "",
			"cd data.cloned/sub; grep -x data run; grep cloned index; grep cloned grown",
		},
		"main file lost": {"rm data/postgresql.conf", "", "grep primary data.cloned/more.conf"},
	} {
		t.Run(name, func(t *testing.T) {
			f, run := newOfflineFollower(t)
			run(c.before)
			check(t, f.readOwn())
			run(c.after)
			restoreIntoClone(t, f)
			run(c.want)
		})
	}
}

func TestHostFilesUnreadable(t *testing.T) {
	f, run := newOfflineFollower(t)
	run("chmod 0 data/pg_hba.conf")
	check(t, f.user.Do(f.readOwn))
	restoreIntoClone(t, f)
	run("cd data.cloned; grep primary pg_hba.conf; grep own postgresql.conf")
	if f.reclone = false; f.user.Do(f.readOwn) == nil {
		t.Error("the error is ignored although nobody has requested a clone")
	}
}

func TestHostFilesOnAnotherDisk(t *testing.T) {
	f, run := newOfflineFollower(t)
	onSmallDisk(t, f.inst.Path("backups"), 8)
	run("touch data/backups/dump")
	check(t, f.readOwn())
	restoreIntoClone(t, f)
	run("test -d data.cloned/backups; test ! -e data.cloned/backups/dump")
}

// TestSetAsideInImage: an overlay file system cannot rename a directory of a container's image.
func TestSetAsideInImage(t *testing.T) {
	f, run := newOfflineFollower(t)
	disk := filepath.Dir(f.cfg.DataDir) + "/disk"
	onSmallDisk(t, disk, 8)
	run(`cd disk; mkdir image upper work root ../data/pg_tblspc; cp -a ../data image
		mount -t overlay -o lowerdir=image,upperdir=upper,workdir=work,redirect_dir=off overlay root`)
	f.cfg.DataDir = disk + "/root/data"
	v := vacater{Engine: f.Engine}
	ctx, changes := engine.BeginUndo(t.Context())
	wantErrorText(t, v.setAside(ctx, false), "container")
	check(t, v.setAside(ctx, true))
	run(`cd disk/root; test -z "$(ls data)"; diff -r ../image/data data.before-setup-*`)
	check(t, changes.Revert(ctx))
	run("diff -r disk/image disk/root; test $(stat -c %U disk/root/data) = nobody")
}

func TestHostFilesACLKeepsDataDirStartable(t *testing.T) {
	f, run := newOfflineFollower(t)
	var acl []byte // u::rwx, u:1:rwx, g::rwx, m::rwx, o::rwx
	for _, tag := range []byte{0x01, 0x02, 0x04, 0x10, 0x20} {
		acl = append(acl, tag, 0, 7, 0, 1, 0, 0, 0)
	}
	check(t, unix.Setxattr(f.cfg.DataDir, "system.posix_acl_access", append([]byte{2, 0, 0, 0}, acl...), 0))
	check(t, hostfiles.MakeDir(f.cfg.DataDir+".new", f.cfg.DataDir, f.user))
	run("test $(stat -c %a data.new) = 700")
}

// TestHostFilesTablespaceInOldOne: the old tablespace is a link to a disk, so the clone's was created inside it.
func TestHostFilesTablespaceInOldOne(t *testing.T) {
	f, run := newOfflineFollower(t)
	run(`mkdir -p disk/7 data.old/pg_tblspc data.cloned/pg_tblspc; ln -s disk space
		ln -s "$0/space" data.old/pg_tblspc/7; ln -s "$0/space/7" data.cloned/pg_tblspc/7`)
	f.moveTablespacesAside(t.Context(), f.cfg.DataDir+".old")
	run("test -d data.cloned/pg_tblspc/7; test -d data.old/pg_tblspc/7")
}

func TestHostFilesSocketDirs(t *testing.T) {
	f, run := newOfflineFollower(t)
	f.inst.Cfg.SocketDir, f.inst.Cfg.SocketDirs = filepath.Dir(f.cfg.DataDir)+"/run/pg", "inner"
	if check(t, f.inst.RestoreSocketDirs(nil)); filesys.Exists(f.inst.Path("inner")) {
		t.Error("a data directory that awaits its clone must stay empty")
	}
	run("touch data/PG_VERSION")
	check(t, f.inst.RestoreSocketDirs(nil))
	check(t, f.user.CheckWritable(f.inst.SocketDirs()...))
}

func TestHostFilesInclude(t *testing.T) {
	f, run := newOfflineFollower(t)
	files, err := dbuser.Open(f.cfg.DataDir, f.user)
	check(t, err)
	defer files.Close()
	run("chown root: data/postgresql.conf")
	if err := f.user.Do(func() error { return f.ensureInclude(files) }); err != nil {
		t.Errorf("an agent that is not root, and root's file: %v", err)
	}
	run("install -m 600 data/postgresql.conf secret; ln -sf ../secret data/postgresql.conf; chown -hR nobody data")
	if err := f.ensureInclude(files); !errors.Is(err, os.ErrPermission) {
		t.Errorf("a link to a file that the server cannot read: %v", err)
	}
}

func TestSocketInDataDir(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.SocketDirs = "." })
	diverge(t, a, b)
	a.editConfig().Rejoin.AllowClone = false
	wantErrorText(t, a.Follow(timeoutContext(t, eventTimeout), b.asPeer(), nil), ".s.PGSQL.")
	b.awaitWarning("rejoin_files", "socket")
}
