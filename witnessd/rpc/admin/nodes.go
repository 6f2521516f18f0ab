package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/peercheck"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// queryNodes returns the members with their self-reported status and, on the leader, their Raft participation. A
// node whose API does not respond in time is unreachable.
func (s *Service) queryNodes(ctx context.Context) []*witnessv1.NodeStatus {
	nodes, reviewed := s.reviewNodes(ctx, "")
	if reviewed {
		s.reliability.Record(nodes, false)
	}
	return nodes
}

// maxNodeQueries is how often the nodes are queried before a failed probe or a late answer refuses a request.
const maxNodeQueries = 3

// confirmNodes is queryNodes for a request that an unreliable node would refuse. leaving names the node that it
// removes, if any.
func (s *Service) confirmNodes(ctx context.Context, leaving string) (nodes []*witnessv1.NodeStatus) {
	stayingIsUnproven := func(n *witnessv1.NodeStatus) bool {
		return n.GetId() != leaving && isParticipating(n) && peercheck.IsUnproven(n)
	}
	var reviewed bool
	for range maxNodeQueries {
		if nodes, reviewed = s.reviewNodes(ctx, leaving); !reviewed || !slices.ContainsFunc(nodes, stayingIsUnproven) {
			break
		}
	}
	if reviewed && leaving == "" {
		s.reliability.Record(nodes, true)
	}
	return nodes
}

// reviewNodes queries the nodes once. reviewed is false on a follower, and if the caller has given up.
func (s *Service) reviewNodes(ctx context.Context, leaving string) (_ []*witnessv1.NodeStatus, reviewed bool) {
	led := s.Group.Leader() == s.NodeID
	st := s.Group.Status()
	all := s.listMembers(st)
	var wg sync.WaitGroup
	links := make([]*witnessv1.NodeLinks, len(all))
	for i, n := range all {
		switch {
		case n.GetId() == s.NodeID && st.Links != nil:
			links[i] = st.Links(ctx, nil)
		case n.GetId() != s.NodeID && n.GetApiAddress() != "":
			wg.Go(func() { links[i] = s.queryNode(ctx, n) })
		}
	}
	var answering []string
	if st.Answering != nil {
		if answering = st.Answering(ctx); answering == nil && led {
			answering = []string{} // this node has just lost the leadership, and its last contacts prove nothing
		}
	}
	wg.Wait()
	for _, n := range all {
		n.Participation = mergeParticipation(n, st.WitnessID, answering)
		if n.GetReachable() {
			s.machines.Store(n.GetId(), machine{convert.ToPlace(n.GetPlace()), n.GetMachineNames()})
		}
	}
	if len(answering) == 0 || st.Links == nil {
		return all, false
	}
	s.reviewLinks(ctx, st, leaving, all, links)
	return all, ctx.Err() == nil
}

// queryNode adds to n what that node reports about itself, and returns its links.
func (s *Service) queryNode(ctx context.Context, n *witnessv1.NodeStatus) *witnessv1.NodeLinks {
	own, links, err := s.askNode(ctx, n.GetId(), nil, limits.PeerTimeout)
	if own == nil {
		n.Insecure = errors.Is(err, backend.ErrNoTLS)
		return nil
	}
	n.Reachable = true
	n.Version = own.GetVersion()
	n.Uptime = own.GetUptime()
	n.Sessions = own.GetSessions()
	n.AppliedIndex = own.GetAppliedIndex()
	n.CertificateExpires = own.GetCertificateExpires()
	n.CertificateTrouble = own.GetCertificateTrouble()
	n.Insecure = own.GetInsecure()
	n.CertificateSuperseded = own.GetCertificateSuperseded()
	n.CertificateRenewBy = own.GetCertificateRenewBy()
	n.Place = own.GetPlace()
	n.DiskFree = own.GetDiskFree()
	n.CommitTime = own.GetCommitTime()
	n.CaExpiry = own.GetCaExpiry()
	n.Backup = own.GetBackup()
	n.MachineNames = own.GetMachineNames()
	n.WitnessId = own.GetWitnessId()
	n.Participation = own.GetParticipation()
	n.Problems = own.GetProblems()
	return links
}

// askNode returns another node's own status and links, or a nil status if another node answers.
func (s *Service) askNode(
	ctx context.Context, id string, probe []string, timeout time.Duration,
) (*witnessv1.NodeStatus, *witnessv1.NodeLinks, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := s.Peers.WaitReady(ctx, id)
	if err != nil {
		return nil, nil, err
	}
	response, err := witnessv1.NewWitnessServiceClient(conn).GetStatus(ctx,
		&witnessv1.GetStatusRequest{Local: true, Links: &witnessv1.LinkQuery{Probe: probe}})
	for _, own := range response.GetNodes() {
		if own.GetId() == id && response.GetNode() == id {
			return own, response.GetLinks(), nil
		}
	}
	return nil, nil, err
}

// reviewLinks has the nodes repeat the probes that have not succeeded lately, and then adds what is still unproven to
// their problems. links has an element for each node. Only the leader knows which nodes run, and may call this.
func (s *Service) reviewLinks(
	ctx context.Context, st backend.Status, leaving string, nodes []*witnessv1.NodeStatus, links []*witnessv1.NodeLinks,
) {
	evidence := func() peercheck.Evidence {
		e := peercheck.Evidence{Leader: s.NodeID, Leaving: leaving, Nodes: nodes, Links: map[string]*witnessv1.NodeLinks{}}
		for i, n := range nodes {
			e.Links[n.GetId()] = links[i]
		}
		return e
	}
	missing := evidence().Missing()
	var wg sync.WaitGroup
	for i, n := range nodes {
		switch probe := missing[n.GetId()]; {
		case n.GetId() == s.NodeID:
			wg.Go(func() {
				links[i] = st.Links(ctx, probe)
				st.Describe(n)
			})
		case probe != nil:
			wg.Go(func() {
				if own, l, _ := s.askNode(ctx, n.GetId(), probe, peercheck.WaitTimeout+limits.PeerTimeout); own != nil {
					n.Problems = own.GetProblems()
					links[i] = l
				}
			})
		}
	}
	wg.Wait()
	peercheck.Review(evidence())
}

// checkClock refuses to schedule, to sign or to judge a token by a clock that a majority has not confirmed.
func (s *Service) checkClock(ctx context.Context) *pair.Refusal {
	if check := s.Group.Status().CheckClock; check != nil {
		return check(ctx)
	}
	return nil
}

// checkRemoval refuses to remove a sound voter if the quorum would then depend on unreliable ones. Removing a node
// that is down or unreliable loses nothing.
func (s *Service) checkRemoval(ctx context.Context, id string) *pair.Refusal {
	voters := 0
	sound := 0
	removesSound := false
	var unreliable []string
	for _, n := range s.confirmNodes(ctx, id) {
		switch {
		case n.GetId() == id:
			removesSound = n.GetVoter() && isParticipating(n) && !peercheck.IsUnreliable(n)
			continue
		case !n.GetVoter():
			continue
		case !isParticipating(n):
		case peercheck.IsUnreliable(n):
			unreliable = append(unreliable, n.GetId())
		default:
			sound++
		}
		voters++
	}
	if !removesSound || len(unreliable) == 0 || sound > voters/2 {
		return nil
	}
	bad := apierr.QuorumAtRisk(fmt.Sprintf("without %s the quorum would depend on unreliable nodes: %s", id,
		strings.Join(unreliable, ", ")))
	bad.Do = "first fix their problems, which witnessctl status shows, or add a node"
	return bad
}
