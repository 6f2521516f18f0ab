package demo

import (
	"context"
	"errors"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo/kv"
)

// Observe returns the state of demodb, or of its data directory if it is stopped.
func (e *Engine) Observe(ctx context.Context) (engine.State, error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout/4)
	defer cancel()
	p, err := e.findProcess()
	var st kv.Status
	var foreign engine.State
	if err == nil && p != nil {
		st, err = e.queryStatus(ctx, p)
	}
	if (err == nil && p == nil) || errors.Is(err, errGone) {
		p = nil
		if st, err = inspectData(e.cfg.DataDir); errors.Is(err, engine.ErrForeign) {
			foreign.NotPromotable = err.Error()
			return foreign, nil
		}
	}
	if err != nil {
		return engine.State{}, fmt.Errorf("observe: %w", err)
	}
	return stateOf(p, st), nil
}

// stateOf converts demodb's status. p is nil if demodb is stopped.
func stateOf(p *serverRun, st kv.Status) engine.State {
	s := engine.State{Data: dataOf(st.Data), SystemID: st.System, Position: positionOf(st)}
	s.MaxReplicas = maxReplicas
	if st.Data == kv.DataPresent {
		s.Promotable = true
	} else {
		s.NotPromotable = "the data is missing or incomplete: replicate it from a primary first"
	}
	if p == nil {
		return s
	}
	s.Running = true
	s.Run = p.ID
	if !st.Primary {
		s.Role = engine.RoleMirror
		s.Following = st.Upstream.Follows
		s.Replayed = engine.Position{Timeline: st.Timeline, Offset: uint64(st.End - st.Unapplied)}
		s.Async = st.Upstream.Async
		if st.Upstream.Address != "" && !s.Following {
			s.Step = stepOf(st)
		}
		return s
	}
	s.Role = engine.RolePrimary
	s.Commits = engine.CommitsAlone
	if st.Held {
		s.Commits = engine.CommitsHeld
	}
	if st.Mirror >= 0 {
		s.Mirror.Attached = true
		s.Mirror.Flushed = engine.Position{Timeline: st.Timeline, Offset: uint64(st.Mirror)}
	}
	return s
}

func dataOf(d kv.Data) engine.Data {
	switch d {
	case kv.DataEmpty:
		return engine.DataEmpty
	case kv.DataPresent:
		return engine.DataPresent
	case kv.DataIncomplete:
		return engine.DataIncomplete
	default:
		return engine.DataUnknown
	}
}

func positionOf(st kv.Status) engine.Position {
	return engine.Position{Timeline: st.Timeline, Offset: uint64(st.End)}
}
