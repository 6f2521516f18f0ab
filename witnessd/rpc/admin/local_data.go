package admin

import (
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// checkDiscardSupport refuses accept_discard until every node can store it.
func (s *Service) checkDiscardSupport(req interface{ GetAcceptDiscard() bool }) *pair.Refusal {
	return apierr.RequireSupport(!req.GetAcceptDiscard() || s.Ledger.SupportsDiscard(), "--accept-discard")
}
