package upkeep

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
)

const (
	// settingsInterval is how often settings are reapplied. That adds missing settings, reverts manual changes and
	// detects pending restarts.
	settingsInterval = 5 * time.Second
	// settingsTimeout bounds one attempt, so that a hung database cannot block the agent's exit.
	settingsTimeout = 20 * time.Second
)

// settingsSync applies the pair's shared settings to an instance. No decision of the agent depends on it. It is
// safe for concurrent use.
type settingsSync struct {
	engine  engine.Sharer // nil if the engine has no shared settings
	kind    string
	log     *slog.Logger
	wake    chan struct{}
	changed func() // there is something new to report

	mu    sync.Mutex
	pair  string
	want  *engine.Shared
	state engine.SharedState
	runID string // of the database process that was seen last

	check   *protocol.SettingsOrder  // the dry run that the witness asks for, or nil
	checked *protocol.SettingsResult // its result, or nil
}

func newSettingsSync(eng engine.Engine, log *slog.Logger, changed func()) *settingsSync {
	s := &settingsSync{kind: eng.Kind(), log: log, wake: make(chan struct{}, 1), changed: changed}
	s.engine, _ = eng.(engine.Sharer)
	return s
}

// setDesired is called with each answer about the pair. want is nil if the host has reported the current
// revision. After the pair is removed, the settings stay and belong to the administrator.
func (s *settingsSync) setDesired(pair string, want *engine.Shared) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if pair != s.pair {
		s.pair = pair
		s.want = nil
		s.state = engine.SharedState{}
		s.check = nil
		s.checked = nil
	}
	if want == nil || (s.want != nil && s.want.Revision == want.Revision) {
		return
	}
	s.want = want
	if s.engine == nil {
		refused := s.refuseUnsupported(len(want.Settings) + len(want.Logins))
		s.state = engine.SharedState{Revision: want.Revision, Refused: refused}
		return
	}
	s.applySoon()
}

// refuseUnsupported returns what an engine without shared settings says to a number of settings and rules.
func (s *settingsSync) refuseUnsupported(items int) []string {
	if items == 0 {
		return nil
	}
	return []string{"everything: its engine " + s.kind + " does not support shared settings"}
}

// observe drops the pending restarts of a process that has exited, so that none is reported after "pair restart".
func (s *settingsSync) observe(e lease.Observation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.Run == s.runID {
		return
	}
	s.state.RestartPending = nil
	if e.Role != lease.RoleNone { // The new process accepts connections.
		s.runID = e.Run
		s.applySoon()
	}
}

func (s *settingsSync) applySoon() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *settingsSync) currentState() engine.SharedState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

func (s *settingsSync) run(ctx context.Context) {
	for s.engine == nil { // Only dry runs need a response.
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.runCheck(ctx, nil)
		}
	}
	var instance engine.Sharing // nil while there is no pair: an open session would block a smart shutdown
	disconnect := func() {
		if instance != nil {
			instance.Close()
			instance = nil
		}
	}
	defer disconnect()
	ticker := time.NewTicker(settingsInterval)
	defer ticker.Stop()
	for {
		s.mu.Lock()
		pair := s.pair
		want := s.want
		s.mu.Unlock()
		if pair == "" {
			disconnect()
		} else {
			if instance == nil {
				instance = s.engine.Sharing()
			}
			s.applySettings(ctx, instance, pair, want)
			s.runCheck(ctx, instance)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-ticker.C:
		}
	}
}

// applySettings also retries rejected settings, because the cause may be gone. After an error, the witness sees
// the old revision until a retry succeeds.
func (s *settingsSync) applySettings(ctx context.Context, instance engine.Sharing, pair string, want *engine.Shared) {
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	state, err := instance.Apply(ctx, want)
	if err != nil {
		s.log.DebugContext(ctx, "could not apply shared settings", "error", err)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.state.RestartPending = nil // may no longer apply after the next database start
		return
	}
	if want != nil {
		state.Revision = want.Revision
	}
	if s.storeResult(pair, want, state) {
		s.log.InfoContext(ctx, "applied shared settings", "revision", protocol.Revision(state.Revision),
			"refused", strings.Join(state.Refused, "; "))
		s.changed()
	}
}

// storeResult saves state unless a newer request has arrived, and reports whether the revision changed.
func (s *settingsSync) storeResult(pair string, want *engine.Shared, state engine.SharedState) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pair != pair || s.want != want {
		return false
	}
	news := state.Revision != s.state.Revision
	s.state = state
	return news
}
