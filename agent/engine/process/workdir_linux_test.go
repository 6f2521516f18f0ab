package process

import (
	"os/exec"
	"syscall"
	"testing"

	"github.com/witnessd/witnessd/test/need"
)

func TestContainerWithTheSamePath(t *testing.T) {
	need.Root(t, "namespaces")
	for mount, want := range map[string]bool{"true": true, `mount -t tmpfs none "$0"`: false} {
		dir := t.TempDir()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", mount+`; cd "$0"; echo; exec sleep 600`, dir)
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
		ready, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() }) // the context kills it
		if _, err := ready.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if got := WorksIn(cmd.Process.Pid, dir); got != want {
			t.Errorf("after %s: WorksIn = %v, want %v", mount, got, want)
		}
	}
}
