package vmgenid

import (
	"errors"
	"os"
	"testing"
	"time"
)

// TestCloseEndsTheWait: otherwise the agent could not exit.
func TestCloseEndsTheWait(t *testing.T) {
	log, err := Open()
	if err != nil {
		t.Skipf("the kernel log needs Linux and root: %v", err)
	}
	time.AfterFunc(50*time.Millisecond, func() { _ = log.Close() })
	if err := WaitForChange(log); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the wait ended with %v", err)
	}
}
