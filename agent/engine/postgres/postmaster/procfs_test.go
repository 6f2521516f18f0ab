//go:build linux

package postmaster

import (
	"os"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/process"
)

func TestReadProcess(t *testing.T) {
	p, err := process.Read(os.Getpid())
	if err != nil || p.Parent != os.Getppid() || p.Started == 0 || p.Dead() {
		t.Errorf("got %+v, %v", p, err)
	}
	if InDataDir(os.Getpid(), "/") {
		t.Error("the test process was mistaken for a server")
	}
}
