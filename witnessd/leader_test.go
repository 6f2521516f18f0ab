package witnessd_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// lines is a log that can be read while it is written.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// with are the lines that hold all of some words.
func (l *lines) with(words ...string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.text.String()) {
		missing := false
		for _, word := range words {
			missing = missing || !strings.Contains(line, word)
		}
		if !missing {
			found = append(found, line)
		}
	}
	return found
}

// TestMissingNodeIsNamed: while a node has not said that it reads the log's new entries, the log says which and what
// does not work meanwhile, also where there are no webhooks.
func TestMissingNodeIsNamed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		said := &lines{}
		w := (&world{t: t, logs: slog.New(slog.NewTextHandler(said, nil))}).begin("n1", "n2", "n3")
		w.blockAPIFromStart("n3")
		w.leader()
		time.Sleep(time.Minute)
		warned := said.with("level=WARN", "nodes=n3", "history", "tokens", "labels", "webhooks")
		if len(warned) != 1 {
			t.Errorf("%d warnings in a minute, want 1: %v", len(warned), warned)
		}
		w.net.HealAll()
		w.until("Raft log format upgraded", 10*time.Second, func() bool {
			return len(said.with("Raft log format upgraded: every node supports it")) == 1
		})
	})
}
