//go:build linux

package dbuser

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

// enterOwnDir changes to a new directory of an unprivileged user.
func enterOwnDir(t *testing.T) User {
	t.Chdir(t.TempDir())
	u := User{UID: os.Geteuid(), GID: os.Getegid()}
	if u.UID == 0 {
		u = User{UID: 4321, GID: 4321, Credential: &syscall.Credential{Uid: 4321, Gid: 4321}}
	}
	requireAll(t, os.Chown(".", u.UID, u.GID))
	return u
}

func requireAll(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantFile(t *testing.T, name string, size int64, mode os.FileMode) {
	t.Helper()
	info, err := os.Lstat(name)
	if requireAll(t, err); info.Size() != size || info.Mode() != mode {
		t.Errorf("%s has %d bytes and mode %v, want %d and %v", name, info.Size(), info.Mode(), size, mode)
	}
}

func TestUpdateKeepsLinkAndMode(t *testing.T) {
	u := enterOwnDir(t)
	files, err := Open(".", u)
	requireAll(t, err)
	defer files.Close()
	requireAll(t, files.Update("file", nil, 0o640, false), os.Symlink("file", "link"),
		files.Update("file", []byte("1"), 0o600, false), files.Update("link", []byte("22"), 0o600, false))
	wantFile(t, "file", 2, 0o640)
}

func TestUsersLinkDoesNotReachRootsFile(t *testing.T) {
	need.Root(t, "to give a link to another user")
	u := enterOwnDir(t)
	requireAll(t, os.WriteFile("file", nil, 0o600), os.Symlink("file", "link"), os.Lchown("link", u.UID, u.GID))
	if _, err := u.OpenLog("link"); err == nil || Rewrite("link", []byte("1"), u) == nil {
		t.Error("the link was followed")
	}
	wantFile(t, "file", 0, 0o600)
}

func TestRotationKeepsTheMode(t *testing.T) {
	u := enterOwnDir(t)
	requireAll(t, os.WriteFile("log", nil, 0o600), os.Chmod("log", 0o640), os.Truncate("log", logLimit+1))
	f, err := u.OpenLog("log")
	requireAll(t, err, f.Close())
	wantFile(t, "log", 0, 0o640)
	wantFile(t, "log.old", logLimit+1, 0o640)
}

func TestFindInaccessible(t *testing.T) {
	u := enterOwnDir(t)
	requireAll(t, u.Do(func() error {
		return errors.Join(os.Mkdir("closed", 0), os.WriteFile("good", nil, 0o600), os.WriteFile("key", nil, 0o400),
			os.WriteFile("skipped", nil, 0), os.Symlink(".", "link"))
	}))
	got, err := u.FindInaccessible(t.Context(), "link", func(rel string) bool { return rel == "skipped" })
	if want := []Inaccessible{{"link/closed", false}, {"link/key", true}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
