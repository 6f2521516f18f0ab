//go:build unix

package proc_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/sys/proc"
)

// TestSession simulates a logout: it sends a child SIGHUP as often as a terminal and its shell do, and stops
// reading the child's output.
func TestSession(t *testing.T) {
	if what := os.Getenv("SESSION_TEST"); what != "" {
		os.Exit(runChild(what))
	}
	// Installing a handler gives children the default disposition, even if the tests run under nohup.
	hangUps := make(chan os.Signal, 1)
	signal.Notify(hangUps, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(hangUps) })
	for _, tt := range []struct {
		what, before string
		code         int
	}{
		{"within", "", 3}, {"within", "trap '' HUP;", 4}, {"outlive", "", 4}, {"outlive", "trap '' HUP;", 4},
	} {
		t.Run(tt.what+tt.before, func(t *testing.T) {
			t.Parallel()
			c := exec.CommandContext(t.Context(), "sh", "-c", tt.before+`exec "$0" -test.run='^TestSession$'`, os.Args[0])
			c.Env = append(os.Environ(), "SESSION_TEST="+tt.what)
			out, err := c.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := c.Start(); err != nil {
				t.Fatal(err)
			}
			if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
				t.Fatalf("%q, %v", line, err)
			}
			if tt.what == "outlive" {
				_ = out.Close()
			}
			for range 2 {
				if err := c.Process.Signal(syscall.SIGHUP); err != nil && !errors.Is(err, os.ErrProcessDone) {
					t.Error(err)
				}
			}
			_ = c.Wait()
			if code := c.ProcessState.ExitCode(); code != tt.code {
				t.Errorf("%v, want code %d", c.ProcessState, tt.code)
			}
		})
	}
}

// runChild returns 3 if it noticed the end of its session, and 4 otherwise.
func runChild(what string) int {
	ctx := context.Background()
	if what == "within" {
		ctx = proc.CancelOnHangup(ctx)
	} else {
		proc.IgnoreHangup()
	}
	fmt.Println("ready")
	select {
	case <-ctx.Done():
		time.Sleep(100 * time.Millisecond) // it cleans up
		return 3
	case <-time.After(time.Second):
		fmt.Println("written to a closed pipe")
		return 4
	}
}
