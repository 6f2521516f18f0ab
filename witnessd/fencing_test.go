//go:build unix

package witnessd

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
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
