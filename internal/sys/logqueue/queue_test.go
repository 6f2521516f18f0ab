package logqueue

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// sink is a log that can be stopped, slow or full.
type sink struct {
	resume chan struct{} // writes wait until it is closed; nil: they do not
	delay  time.Duration

	mu   sync.Mutex
	room int // in bytes; negative: unlimited
	text strings.Builder
}

func (s *sink) Write(p []byte) (int, error) {
	if s.resume != nil {
		<-s.resume
	}
	time.Sleep(s.delay)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.room >= 0 && len(p) > s.room {
		n, _ := s.text.Write(p[:s.room])
		s.room = 0
		return n, syscall.ENOSPC
	}
	return s.text.Write(p)
}

func (s *sink) lines() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Split(strings.TrimSuffix(s.text.String(), "\n"), "\n")
}

func expectTrouble(t *testing.T, q *Queue, want string) {
	t.Helper()
	if got := q.Trouble(); !strings.Contains(got, want) || (got == "") != (want == "") {
		t.Errorf("trouble is %q, want %q", got, want)
	}
}

func TestStoppedReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sink{resume: make(chan struct{}), room: -1}
		q := New(out)
		log, began := q.Logger("info", "json").With("node", "n1"), time.Now()
		log.Info("first")
		synctest.Wait()
		log.InfoContext(Audit(t.Context()), "change requested")
		const flood = 10_000
		for i := range flood {
			log.Error("flood", "number", i, "padding", strings.Repeat("x", 1000))
		}
		if took := time.Since(began); took > errorWaitBurst*errorWaitTimeout {
			t.Errorf("logging blocked for %v", took)
		}
		if size := q.size[ordinary]; size > maxQueuedBytes {
			t.Errorf("%d bytes are queued", size)
		}
		time.Sleep(stallTimeout)
		expectTrouble(t, Of(log), "not being read")
		began = time.Now()
		if q.Flush(time.Second); time.Since(began) > 0 {
			t.Error("Flush waited for a log that had been stalled for longer than its timeout")
		}

		close(out.resume)
		synctest.Wait()
		expectTrouble(t, q, "")
		lines, dropped := out.lines(), int(q.Dropped())
		if dropped == 0 || len(lines) != 3+flood-dropped {
			t.Fatalf("%d lines were written and %d dropped", len(lines), dropped)
		}
		for i, want := range map[int]string{
			0: `"first"`, 1: fmt.Sprintf(`"lines":%d}`, dropped), 2: `"change requested","node":"n1"`,
			3: fmt.Sprintf(`"number":%d,`, dropped), len(lines) - 1: fmt.Sprintf(`"number":%d,`, flood-1),
		} {
			if !strings.Contains(lines[i], want) {
				t.Errorf("line %d is %.120s, want %s", i, lines[i], want)
			}
		}
	})
}

func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sink{room: 3}
		q := New(out)
		_, _ = fmt.Fprintln(q, "first")
		_, _ = fmt.Fprintln(q, "second")
		time.Sleep(stallTimeout + retryInterval/2)
		expectTrouble(t, q, syscall.ENOSPC.Error())
		out.mu.Lock()
		out.room = -1
		out.mu.Unlock()
		time.Sleep(retryInterval)
		expectTrouble(t, q, "")
		if lines := out.lines(); len(lines) != 2 || lines[0] != "fir" || !strings.HasSuffix(lines[1], " lines=2") {
			t.Errorf("got %q, want the torn line and a report of two losses", lines)
		}
	})
}

func TestLastLineOvertakesBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sink{delay: 7 * time.Millisecond, room: -1}
		q, began := New(out), time.Now()
		for range 10_000 {
			_, _ = fmt.Fprintln(q, strings.Repeat("x", 1000))
		}
		expectTrouble(t, q, "too slowly")
		_, _ = fmt.Fprintln(q.Flushing(250*time.Millisecond), "cannot continue")
		if lines, took := out.lines(), time.Since(began); lines[len(lines)-1] != "cannot continue" || took > 250*time.Millisecond {
			t.Errorf("after %v the log ends with %.40q", took, lines[len(lines)-1])
		}
	})
}

func TestErrorIsWrittenBeforeItsCallerContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &sink{delay: time.Millisecond, room: -1}
		log := New(out).Logger("info", "text")
		log.Debug("hidden")
		log.Info("context")
		log.Error("about to panic")
		if lines := out.lines(); len(lines) != 2 {
			t.Errorf("got %q, want two lines", lines)
		}
	})
}

func TestOtherLoggerHasNoQueue(t *testing.T) {
	if q := Of(slog.New(slog.DiscardHandler)); q != nil || q.Dropped() != 0 || q.Trouble() != "" {
		t.Errorf("got %v", q)
	}
}
