package agent

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link"
	"github.com/witnessd/witnessd/agent/pooler"
)

// sessionScript returns one list after the other, and then repeats the last. Without any, it fails.
type sessionScript struct {
	engine.Engine
	lists [][]engine.ClientSession
}

func (s *sessionScript) ListSessions(context.Context) ([]engine.ClientSession, error) {
	if len(s.lists) == 0 {
		return nil, errors.New("no answer")
	}
	list := s.lists[0]
	s.lists = s.lists[min(1, len(s.lists)-1):]
	return list, nil
}

// newPooledInstance returns an instance whose PgBouncer is down.
func newPooledInstance(t *testing.T, drain bool) *instance {
	i := &instance{managed: true, log: slog.New(slog.DiscardHandler)}
	i.config.PgBouncer = pooler.Config{Consoles: []string{"host=" + t.TempDir()}, Databases: []string{"app"}, Wait: time.Second, Drain: drain}
	i.pools = pooler.New(t.Context(), i.config.PgBouncer, filepath.Join(t.TempDir(), "held"), i.log)
	t.Cleanup(i.pools.Close)
	return i
}

func TestAwaitIdleSessions(t *testing.T) {
	short, long := engine.ClientSession{Busy: true}, engine.ClientSession{Busy: true, Age: time.Minute}
	for timeout, lists := range map[time.Duration][][]engine.ClientSession{
		time.Hour:       {{short, long}, {short, long}, {{}, long}, {{}, {}}}, // only the short one is awaited
		idleWaitTimeout: {{short, {}}},
	} {
		got, err := awaitIdleSessions(t.Context(), &sessionScript{lists: lists}, timeout)
		if want := (link.SessionsCut{Sessions: 2, Busy: 1}); err != nil || got != want {
			t.Errorf("%v: got %+v, %v; want %+v", lists, got, err, want)
		}
	}
}

func TestDrainClients(t *testing.T) {
	for name, c := range map[string]struct {
		drain, switchover, refused bool
		lists                      [][]engine.ClientSession
		want                       link.SessionsCut
	}{
		"drain refuses a switchover": {drain: true, switchover: true, refused: true},
		"a shutdown proceeds":        {drain: true},
		"without drain it cuts":      {switchover: true, lists: [][]engine.ClientSession{{{}}}, want: link.SessionsCut{Epoch: 4, Sessions: 1}},
		"a failed count is unknown":  {switchover: true},
	} {
		i := newPooledInstance(t, c.drain)
		i.engine = &sessionScript{lists: c.lists}
		err := i.drainClients(t.Context(), operation{epoch: 4, peer: engine.Peer{Switchover: c.switchover}})
		if (err != nil) != c.refused || i.sessionsCut() != c.want {
			t.Errorf("%s: got %+v, %v", name, i.sessionsCut(), err)
		}
	}
}

func TestAbandonedPause(t *testing.T) {
	for _, c := range []struct {
		handingOver bool
		silence     time.Duration
		resumes     bool
	}{{true, time.Minute, true}, {true, time.Second, false}, {false, time.Minute, false}} {
		primary, mirror := newPooledInstance(t, true), newPooledInstance(t, true)
		primary.announcePause(hold.Status{HandingOver: c.handingOver})
		mirror.state.Self, mirror.state.File.Primary, mirror.peer.pausesPoolers = "db2", "db1", primary.pausesPoolers
		mirror.resumeAbandonedPoolers(t.Context(), hold.Instant(0).Add(c.silence))
		if got := mirror.pools.MayBePaused() && !mirror.pools.Hold(); got != c.resumes {
			t.Errorf("%+v: resuming is %t", c, got)
		}
	}
}
