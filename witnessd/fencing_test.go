//go:build unix

package witnessd

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

// TestFencingCommand: success is exit code 0 and nothing else.
func TestFencingCommand(t *testing.T) {
	argsFile := filepath.Join(t.TempDir(), "said")
	for _, tt := range []struct{ name, script, want string }{
		{"succeeds", `echo "$1 $2 $WITNESS_HOST $WITNESS_PROCEDURE $WITNESS_EPOCH" >` + argsFile, ""},
		{"fails", "echo no such outlet; exit 3", "the fencing command failed (exit status 3): no such outlet"},
		{"hangs", "sleep 60 & sleep 60", "timed out after 1s"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := Fencing{Command: []string{"sh", "-c", tt.script, "fence", "--off"}, Timeout: time.Second}
			start := time.Now()
			err := f.newRunner(slog.New(slog.DiscardHandler))(t.Context(), "db1", pair.Procedure{ID: "p-1", Epoch: 4})
			switch {
			case tt.want == "" && err != nil, tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
				t.Errorf("got %v, want %q", err, tt.want)
			case time.Since(start) > 5*time.Second:
				t.Errorf("took %v", time.Since(start))
			}
		})
	}
	if got, err := os.ReadFile(argsFile); err != nil || string(got) != "--off db1 db1 p-1 4\n" {
		t.Errorf("the command was called with %q, %v", got, err)
	}
	if f := (Fencing{}).newRunner(nil); f != nil {
		t.Error("a fencing command where none is configured")
	}
}

// TestFencingCommandOnHungFileSystem: a FIFO stands in for a program that cannot be opened.
func TestFencingCommandOnHungFileSystem(t *testing.T) {
	program := filepath.Join(t.TempDir(), "fence")
	if err := syscall.Mkfifo(program, 0o700); err != nil {
		t.Fatal(err)
	}
	f := Fencing{Command: []string{program}, Timeout: 10 * time.Millisecond}
	err := f.newRunner(slog.New(slog.DiscardHandler))(t.Context(), "db1", pair.Procedure{})
	if err == nil || !strings.Contains(err.Error(), "timed out") {
		t.Errorf("got %v, want a timeout", err)
	}
	if release, err := os.OpenFile(program, os.O_RDWR, 0); err == nil {
		_ = release.Close()
	}
}
