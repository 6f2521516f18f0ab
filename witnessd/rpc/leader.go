package rpc

import (
	"context"

	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Term is the term that this node leads, an *arbiter.Term. What it says has been confirmed by a quorum; when it has
// ended it says arbiter.ErrNotLeading.
type Term interface {
	Done() <-chan struct{}
	Join(agent arbiter.Agent, out arbiter.Sender) arbiter.Session
	Ask(ctx context.Context, ask arbiter.Ask) (arbiter.Reply, error)
	Create(ctx context.Context, spec pair.Create) (arbiter.Reply, error)
	Look(ctx context.Context, nameOrID string) ([]arbiter.Live, error)
	Present(ctx context.Context) (map[pair.HostID]bool, error)
}

// term is the one that this node leads, or arbiter.ErrNotLeading.
func (s *Server) term() (Term, error) {
	t, _ := s.leading()
	if t == nil {
		return nil, arbiter.ErrNotLeading
	}
	return t, nil
}
