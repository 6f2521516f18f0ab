package proc

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// TestCloseEndsTheWait: otherwise the agent could not exit.
func TestCloseEndsTheWait(t *testing.T) {
	need.Root(t, "the kernel log")
	log, err := OpenVMGeneration()
	need.Found(t, err)
	time.AfterFunc(50*time.Millisecond, func() { _ = log.Close() })
	if err := WaitForVMGeneration(log); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the wait ended with %v", err)
	}
}
