package routing

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/routing/pooler"
	"github.com/witnessd/witnessd/internal/protocol"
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

// unfinishedSessions is an engine that must not be asked to wait.
type unfinishedSessions struct {
	fixedSessions
	t *testing.T
}

func (s unfinishedSessions) FinishTransactions(context.Context, time.Duration) (int, error) {
	s.t.Error("waited although no transaction runs")
	return 0, nil
}

func TestIdleSessionsAreNotAwaited(t *testing.T) {
	r := newRouter(t, config.Instance{}, nil)
	r.o.Engine = unfinishedSessions{fixedSessions{sessions: []engine.ClientSession{{}}}, t}
	err := r.drainClients(t.Context(), handover{peer: engine.Peer{Switchover: true}})
	r.finishTransactions(t.Context())
	if err != nil || r.sessionsCut().Sessions != 1 {
		t.Errorf("got %+v, %v", r.sessionsCut(), err)
	}
}

// newPooledRouter returns a router whose PgBouncer is down.
func newPooledRouter(t *testing.T, drain bool) *Router {
	pools := pooler.Config{Consoles: []string{"host=" + t.TempDir()}, Databases: []string{"app"}, Wait: time.Second, Drain: drain}
	return newRouter(t, config.Instance{PgBouncer: pools}, nil)
}

func TestDrainClients(t *testing.T) {
	busy := []engine.ClientSession{{Busy: true}}
	for name, c := range map[string]struct {
		drain, switchover, refused bool
		direct                     bool
		sessions                   []engine.ClientSession
		want                       protocol.SessionsCut
	}{
		"drain refuses a switchover": {drain: true, switchover: true, refused: true},
		"a shutdown proceeds":        {drain: true},
		"without drain it cuts":      {switchover: true, sessions: busy, want: protocol.SessionsCut{Epoch: 4, Sessions: 1, Busy: 1}},
		"without a pooler it waits":  {switchover: true, direct: true, sessions: busy, want: protocol.SessionsCut{Epoch: 4, Sessions: 1}},
		"a failed count is unknown":  {switchover: true},
	} {
		r := newPooledRouter(t, c.drain)
		r.o.Engine = fixedSessions{sessions: c.sessions}
		if c.direct {
			r.o.Config.PgBouncer.Consoles = nil
		}
		err := r.drainClients(t.Context(), handover{epoch: 4, peer: engine.Peer{Switchover: c.switchover}})
		r.finishTransactions(t.Context())
		if (err != nil) != c.refused || r.sessionsCut() != c.want {
			t.Errorf("%s: got %+v, %v", name, r.sessionsCut(), err)
		}
	}
}

func TestAbandonedPause(t *testing.T) {
	for _, c := range []struct {
		handingOver bool
		silence     time.Duration
		resumes     bool
	}{{true, time.Minute, true}, {true, time.Second, false}, {false, time.Minute, false}} {
		primary, mirror := newPooledRouter(t, true), newPooledRouter(t, true)
		primary.announcePause(lease.Status{HandingOver: c.handingOver})
		mirror.peer.pausesPoolers = primary.pausesPoolers
		mirror.resumeAbandonedPoolers(t.Context(), stateOf("db2", 1, "db1"), lease.Instant(0).Add(c.silence))
		if got := mirror.pools.MayBePaused() && !mirror.pools.Hold(); got != c.resumes {
			t.Errorf("%+v: resuming is %t", c, got)
		}
	}
}
