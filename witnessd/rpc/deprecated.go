package rpc

import "github.com/witnessd/witnessd/witnessd/arbiter"

// Crowded reports whether the witness has more than about 500 pairs.
//
// Deprecated: small and large witnesses work alike.
func (s *Server) Crowded() bool { return arbiter.Slower(2*s.ledger.Count()) > 0 }
