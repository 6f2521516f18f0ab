package rpc

import (
	"context"

	"github.com/witnessd/witnessd/witnessd/arbiter"
)

// Crowded reports whether the witness has more than about 500 pairs.
//
// Deprecated: small and large witnesses work alike.
func (s *Server) Crowded() bool { return arbiter.Slower(2*s.node.Ledger.Count()) > 0 }

// KeepWindows returns when ctx ends.
//
// Deprecated: the arbiter starts the drills in the pairs' weekly windows itself.
func (s *Server) KeepWindows(ctx context.Context) { <-ctx.Done() }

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
