package pooler

import (
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// The agent's loop calls Suspect and Hold during a promotion. A FIFO stands for a hung disk.
func TestHungMarkerDoesNotBlockTheLoop(t *testing.T) {
	marker := filepath.Join(t.TempDir(), "held")
	if err := syscall.Mkfifo(marker+".new", 0o600); err != nil {
		t.Fatal(err)
	}
	p := New(t.Context(), Config{Consoles: []string{"host=127.0.0.1"}}, marker, slog.New(slog.DiscardHandler))
	held := make(chan bool, 1)
	go func() {
		p.Suspect(t.Context())
		held <- p.Hold()
	}()
	select {
	case is := <-held:
		if !is {
			t.Error("the poolers do not count as paused")
		}
	case <-time.After(10 * time.Second):
		t.Error("the caller waits for the disk")
	}
	reader, err := os.OpenFile(marker+".new", os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	p.Close()
}
