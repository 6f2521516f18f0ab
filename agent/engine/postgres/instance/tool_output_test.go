//go:build linux

package instance

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// TestStreamOutputIsComplete reads more slowly than WaitDelay allows, from a program that leaves a process behind.
func TestStreamOutputIsComplete(t *testing.T) {
	input, open, err := os.Pipe() // That process runs until the test ends.
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	defer open.Close()
	for _, status := range []string{"0", "1"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "cat <&3 & seq 50000; printf last; exit "+status)
		cmd.WaitDelay, cmd.ExtraFiles = time.Nanosecond, []*os.File{input}
		var lines []string
		err := streamOutput(t.Context(), cmd, "sh", func(line string) { lines = append(lines, line) })
		if (err == nil) != (status == "0") || len(lines) != 50001 || lines[50000] != "last" {
			t.Errorf("exit status %s: got %d lines and %v", status, len(lines), err)
		}
	}
}

func TestStreamOutputRejectsLongLine(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "cat")
	cmd.Stdin = strings.NewReader(strings.Repeat("x", 2*longestLine))
	if err := streamOutput(t.Context(), cmd, "cat", func(string) {}); !errors.Is(err, bufio.ErrTooLong) {
		t.Errorf("got %v, want ErrTooLong", err)
	}
}
