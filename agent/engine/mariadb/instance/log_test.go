//go:build linux

package instance

import (
	"os"
	"os/exec"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

func TestNewLogFollowsDefaultACL(t *testing.T) {
	setfacl := need.Program(t, "setfacl")
	for acl, want := range map[string]os.FileMode{"o::rx": 0o660, "d:m::rwx,d:o::rx": 0o664, "d:m::r,d:o::-": 0o640} {
		dir := t.TempDir()
		if out, err := exec.Command(setfacl, "-m", acl, dir).CombinedOutput(); err != nil {
			t.Fatalf("setfacl: %v: %s", err, out)
		}
		f, err := openLikeServer(dir+"/errors.log", 0o660)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		info, err := f.Stat()
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want {
			t.Errorf("ACL %s: got mode %v, want %v", acl, info.Mode(), want)
		}
	}
}
