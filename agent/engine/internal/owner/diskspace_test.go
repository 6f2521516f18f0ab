//go:build linux

package owner

import (
	"os"
	"testing"

	"github.com/witnessd/witnessd/internal/test/need"
)

func TestProbeFailsWithoutUnnamedFiles(t *testing.T) {
	need.Root(t, "pass the permission check of /proc, which supports neither kind of file")
	const want = "open /proc: no such file or directory"
	if err := (User{}).ProbeFileSystem("/proc"); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestNamedProbeLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	requireAll(t, probeWithNamedFile(dir), os.Remove(dir))
}
