package vmgenid

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/test/need"
)

// TestCloseEndsTheWait: otherwise the agent could not exit.
func TestCloseEndsTheWait(t *testing.T) {
	need.Root(t, "the kernel log")
	log, err := Open()
	need.Found(t, err)
	time.AfterFunc(50*time.Millisecond, func() { _ = log.Close() })
	if err := WaitForChange(log); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the wait ended with %v", err)
	}
}
