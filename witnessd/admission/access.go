package admission

import (
	"slices"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Access reports whether a pair or cluster has the labels to which a caller is limited. Nil means no limit. A request
// needs access to everything that it touches.
type Access func(pair.ID) bool

// NewAccess returns the access of a caller with these labels.
func NewAccess(labels []string, hasLabels func(pair.ID, []string) bool) Access {
	if len(labels) == 0 {
		return nil
	}
	return func(id pair.ID) bool { return hasLabels(id, labels) }
}

// Covers reports whether the caller may see and change a pair or cluster.
func (a Access) Covers(id pair.ID) bool { return a == nil || a(id) }

// CoversRequest reports whether a request stays within the pair's present instances, or the caller has no limit. A new
// instance has no labels that show who owns it.
func (a Access) CoversRequest(r pair.Record, request pair.AdminRequest) bool {
	adds := false
	switch req := request.(type) {
	case pair.AddReplicaRequest:
		known, present := r.Host(req.Replica.Host)
		adds = !present || (req.Replica.Instance != "" && req.Replica.Instance != known.Instance)
	case pair.CommandRequest:
		_, adds = req.Body.(pair.ReplaceMirror)
	}
	return a == nil || !adds
}

// CoversKind reports whether the caller may order campaigns of a kind. A drain or a script touches the machine itself,
// with any witness node on it and any pair that is created there later.
func (a Access) CoversKind(k campaign.Kind) bool { return a == nil || k.SelectsPairs() }

// CoversCampaign reports whether the caller may start, see and stop a campaign.
func (a Access) CoversCampaign(c campaign.Campaign) bool {
	return a == nil || (a.CoversKind(c.Kind) && len(c.Steps) > 0 &&
		!slices.ContainsFunc(c.Steps, func(s campaign.Step) bool { return !a(s.Pair) }))
}
