package witnessd_test

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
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

// linesWith returns the lines that contain all the words.
func (l *lines) linesWith(words ...string) (found []string) {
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

// TestMissingNodeIsNamed: until a node supports the new log format, the leader logs its name and the disabled
// features.
func TestMissingNodeIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		logged := &lines{}
		w := (&world{t: t, logs: slog.New(slog.NewTextHandler(logged, nil))}).startNodes("n1", "n2", "n3")
		w.blockAPIFromStart("n3")
		w.waitLeader()
		time.Sleep(time.Minute)
		warned := logged.linesWith("level=WARN", "nodes=n3", "--accept-discard")
		if len(warned) != 1 {
			t.Errorf("%d warnings in a minute, want 1: %v", len(warned), warned)
		}
		w.net.HealAll()
		w.waitUntil("raft log format upgraded", 10*time.Second, func() bool {
			return len(logged.linesWith("raft log format upgraded: every node supports it")) == 1
		})
	})
}
