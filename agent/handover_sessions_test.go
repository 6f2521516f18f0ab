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

// fixedSessions is an engine whose transactions all finish if they get time. Without sessions, it cannot list them.
type fixedSessions struct {
	engine.Engine
	sessions []engine.ClientSession
}

func (s fixedSessions) ListSessions(context.Context) ([]engine.ClientSession, error) {
	if s.sessions == nil {
		return nil, errors.New("no answer")
	}
	return s.sessions, nil
}

func (fixedSessions) FinishTransactions(context.Context, time.Duration) (int, error) { return 0, nil }

// newPooledInstance returns an instance whose PgBouncer is down.
func newPooledInstance(t *testing.T, drain bool) *instance {
	i := &instance{managed: true, log: slog.New(slog.DiscardHandler)}
	i.config.PgBouncer = pooler.Config{Consoles: []string{"host=" + t.TempDir()}, Databases: []string{"app"}, Wait: time.Second, Drain: drain}
	i.pools = pooler.New(t.Context(), i.config.PgBouncer, filepath.Join(t.TempDir(), "held"), i.log)
	t.Cleanup(i.pools.Close)
	return i
}

func TestDrainClients(t *testing.T) {
	busy := []engine.ClientSession{{Busy: true}}
	for name, c := range map[string]struct {
		drain, switchover, refused bool
		direct                     bool
		sessions                   []engine.ClientSession
		want                       link.SessionsCut
	}{
		"drain refuses a switchover": {drain: true, switchover: true, refused: true},
		"a shutdown proceeds":        {drain: true},
		"without drain it cuts":      {switchover: true, sessions: busy, want: link.SessionsCut{Epoch: 4, Sessions: 1, Busy: 1}},
		"without a pooler it waits":  {switchover: true, direct: true, sessions: busy, want: link.SessionsCut{Epoch: 4, Sessions: 1}},
		"a failed count is unknown":  {switchover: true},
	} {
		i := newPooledInstance(t, c.drain)
		i.engine = fixedSessions{sessions: c.sessions}
		if c.direct {
			i.config.PgBouncer.Consoles = nil
		}
		err := i.drainClients(t.Context(), operation{epoch: 4, peer: engine.Peer{Switchover: c.switchover}})
		i.finishTransactions(t.Context())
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
