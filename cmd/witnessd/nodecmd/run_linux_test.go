package nodecmd

import (
	"errors"
	"os"
	"testing"
)

func TestOnlyANewVolumeIsMadePrivate(t *testing.T) {
	for entry, want := range map[string]os.FileMode{"": 0o700, "lost+found": 0o700, "snapshots": 0o755} {
		dir := t.TempDir()
		if err := errors.Join(os.MkdirAll(dir+"/"+entry, 0o700), os.Chmod(dir, 0o755)); err != nil {
			t.Fatal(err)
		}
		restrictIfEmpty(dir)
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != want {
			t.Errorf("with %q: got %v, %v; want mode %v", entry, info, err, want)
		}
	}
}
