//go:build linux

package upgrade

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/test/need"
)

func TestLoggedCause(t *testing.T) {
	const ended = "terminating connection due to administrator command"
	for log, want := range map[string]string{
		"ERROR:  no such column\nFATAL:  " + ended + "\nFATAL:  connection to client lost\n": "no such column",
		"FATAL:  the database system is starting up\nPANIC:  could not write\n":              "could not write",
		"FATAL:  " + ended: ended,
	} {
		if got := findLoggedCause(log); got != want {
			t.Errorf("%q: got %q, want %q", log, got, want)
		}
	}
}

func TestFullDiskIsNamed(t *testing.T) {
	need.Root(t, "mounts")
	_, in := createInstance(t, "/data", "/data")
	disk := t.TempDir()
	must(t, unix.Mount("tmpfs", disk, "tmpfs", 0, "size=4k"))
	t.Cleanup(func() { must(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	must(t, errors.Join(os.RemoveAll(in.Path("pg_wal")), os.Symlink(disk, in.Path("pg_wal"))))
	err := newJob(in, instance.UpgradeRecord{DataDir: in.Cfg.DataDir}).nameFullDisk(errors.New("exit status 1"))
	if !strings.Contains(err.Error(), disk+" is full") {
		t.Errorf("got %v, want %s named", err, disk)
	}
}
