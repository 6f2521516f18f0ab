//go:build linux

package dbuser

import (
	"os"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

func TestProbeFailsWithoutUnnamedFiles(t *testing.T) {
	need.Root(t, "pass the permission check of /proc, which supports neither kind of file")
	const want = "open /proc/.witness-probe-0: no such file or directory"
	if err := (User{}).ProbeFileSystem("/proc"); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestNamedProbeLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	requireAll(t, os.WriteFile(dir+"/left", nil, 0o600), probeWithNamedFile(dir+"/left"), probeWithNamedFile(dir+"/new"),
		os.Remove(dir))
}
