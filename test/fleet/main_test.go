package fleet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"
)

// programs is the directory with this module's binaries.
var programs string

// TestMain builds the programs once for all fleets that can share them.
func TestMain(m *testing.M) {
	os.Exit(func() int {
		if os.Getenv("NOTIFY_SOCKET") != "" {
			return m.Run() // TestPretendAgent, run as an agent
		}
		var err error
		if programs, err = os.MkdirTemp("", "programs"); err == nil {
			defer os.RemoveAll(programs)
			err = errors.Join(os.Chmod(programs, 0o755), Build(context.Background(), programs)) // PostgreSQL's user runs some
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return m.Run()
	}())
}
