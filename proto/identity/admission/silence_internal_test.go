package admission

import (
	"net"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/virtualtime"
)

// talker is a peer that always has something to say.
type talker struct{ net.Conn }

func (talker) Read([]byte) (int, error) { return 1, nil }

// read is how long a read takes.
func read(t *testing.T, c *silenceConn) time.Duration {
	t.Helper()
	begun := now()
	if _, err := c.Read(make([]byte, 2)); err != nil {
		t.Fatal(err)
	}
	return now().Sub(begun)
}

// TestNewcomersGiveWay: the later those who are in are served, the longer a handshake waits, but not without end.
func TestNewcomersGiveWay(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		for late, want := range map[time.Duration]time.Duration{
			0: 0, 180 * time.Millisecond: 15 * time.Millisecond, 1200 * time.Millisecond: 100 * time.Millisecond,
			time.Hour: longestPause,
		} {
			c := newSilenceConn(talker{}, newTurns(), func() time.Duration { return late })
			if got := read(t, c); got != want {
				t.Errorf("answers are %v late: a turn takes %v, want %v", late, got, want)
			}
		}
	})
}

// TestHostCatchesUp: what a host has sent while it was held up for long does not wait again; all else does.
func TestHostCatchesUp(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var line time.Duration
		c := newSilenceConn(talker{}, nil, nil)
		c.sent = func() { time.Sleep(line) }
		c.in.Store(true)
		for _, step := range []struct {
			what              string
			pause, line, want time.Duration
		}{
			{"a short line", 0, catchUp / 2, catchUp / 2},
			{"right after that", 0, time.Second, time.Second},
			{"right after a long one", 0, time.Second, 0},
			{"once more", 0, time.Second, time.Second},
			{"the next heartbeat", 5 * catchUp, time.Second, time.Second},
		} {
			time.Sleep(step.pause)
			if line = step.line; read(t, c) != step.want {
				t.Errorf("%s: not held up for %v", step.what, step.want)
			}
		}
	})
}
