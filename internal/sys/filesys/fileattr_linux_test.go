package filesys

import (
	"errors"
	"io/fs"
	"os"
	"reflect"
	"testing"

	"golang.org/x/sys/unix"
)

// acl is the kernel's encoding of u::rwx,u:7:r-x,g::---,m::r-x,o::---.
const acl = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x05\x00\x07\x00\x00\x00" +
	"\x04\x00\x00\x00\xff\xff\xff\xff\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"

func TestCopyTree(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.MkdirAll("old/sub", 0o700), os.WriteFile("old/sub/file", nil, 0o640),
		os.Mkdir("old/skipped", 0o500), unix.Chmod("old", 0o2700),
		unix.Setxattr("old", "system.posix_acl_access", []byte(acl), 0),
		unix.Setxattr("old", "system.posix_acl_default", []byte(acl), 0),
		os.Mkdir("new", 0o700), CopyAttributes("old", "new"), os.Mkdir("new/sub", 0o755), os.WriteFile("new/sub/file", nil, 0o600),
		os.Mkdir("new/skipped", 0o700),
		CopyTreeAttributes(t.Context(), "old", "new", func(rel string, _ fs.FileInfo) bool { return rel == "skipped" }))
	if err != nil {
		t.Fatal(err)
	}
	for _, rel := range []string{"", "sub", "sub/file"} {
		want, _ := ReadAttributes("old/" + rel)
		if got, err := ReadAttributes("new/" + rel); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q has %v (%v), want %v", rel, got, err, want)
		}
	}
	if got, _ := ReadAttributes("new"); got.Mode != 0o2750 || string(got.Xattrs["system.posix_acl_default"]) != acl {
		t.Errorf("the directory has %v", got)
	}
	if got, _ := ReadAttributes("new/skipped"); got.Mode&0o700 != 0o700 {
		t.Errorf("the skipped directory has %v", got)
	}
}
