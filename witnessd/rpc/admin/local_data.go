package admin

import (
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// checkDiscardSupport refuses accept_discard until every node can store it.
func (s *Service) checkDiscardSupport(req interface{ GetAcceptDiscard() bool }) *pair.Refusal {
	return apierr.RequireSupport(!req.GetAcceptDiscard() || s.Ledger.SupportsDiscard(), "--accept-discard")
}

// checkPolicySupport refuses disposable tables until every node can read them.
func (s *Service) checkPolicySupport(p pair.Policy) *pair.Refusal {
	return apierr.RequireSupport(p.DisposableTables == "" || s.Ledger.SupportsDiscard(), "disposable tables")
}
