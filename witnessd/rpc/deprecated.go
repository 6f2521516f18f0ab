package rpc

import (
	"context"

	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/internal/drills"
)

// Crowded reports whether the witness has more than about 500 pairs.
//
// Deprecated: small and large witnesses work alike.
func (s *Server) Crowded() bool { return arbiter.Slower(2*s.node.Ledger.Count()) > 0 }

// KeepWindows starts drills in the pairs' weekly windows until ctx ends.
//
// Deprecated: the node runs the drill scheduler itself while it leads.
func (s *Server) KeepWindows(ctx context.Context) {
	drills.Scheduler{
		Ledger: s.node.Ledger, CheckNodes: s.CheckNodes, Wall: s.node.Wall, Log: s.node.Log,
		Term: func() drills.Term {
			term, _ := s.node.Leading()
			return term
		},
	}.Run(ctx)
}

// TurnedAway is the former name of [RejectionReasons].
//
// Deprecated: use [RejectionReasons].
func TurnedAway() []string { return RejectionReasons() }

// NotReading is the former name of [Server.NodesBelowLevel].
//
// Deprecated: use [Server.NodesBelowLevel].
func (s *Server) NotReading(ctx context.Context, level uint32) []string {
	return s.NodesBelowLevel(ctx, level)
}

// MaxAnswer is the former name of [MaxResponseBytes].
//
// Deprecated: use [MaxResponseBytes].
const MaxAnswer = MaxResponseBytes
