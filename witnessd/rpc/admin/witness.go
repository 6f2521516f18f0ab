package admin

import (
	"bufio"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// GetStatus returns this node's view of the witness and, unless the request is local, each other node's own
// status.
func (s *Service) GetStatus(
	ctx context.Context, req *witnessv1.GetStatusRequest,
) (*witnessv1.GetStatusResponse, error) {
	st := s.Group.Status()
	leader := s.Group.Leader()
	if s.NotMember(st) {
		leader = "" // Raft remembers the last one for a moment
	}
	term, _ := s.Leading()
	m := &witnessv1.GetStatusResponse{
		Node: s.NodeID, Leader: leader, Term: st.Term, CommitIndex: st.Committed,
		AppliedIndex: s.Ledger.AppliedIndex(), Generation: s.Ledger.Generation(),
		Pairs: s.countPairs(ctx), At: convert.Timestamp(s.Wall()),
		Ready: term != nil || (leader != "" && leader != s.NodeID),
	}
	if n := len(s.visibleClusterRecords(ctx)); n > 0 {
		m.Clusters = new(uint32(n))
	}
	if st.LastCommitted != nil {
		if index, err := st.LastCommitted(); err == nil { // an unreadable log stops the node anyway
			m.CommitIndex = index
		}
	}
	if req.GetLocal() {
		if req.GetLinks() != nil && st.Links != nil {
			m.Links = st.Links(ctx, req.GetLinks().GetProbe()) // first, because a probe may settle a problem
		}
		m.Nodes = s.listMembers(st)
		return m, nil
	}
	short, cancel := context.WithTimeout(ctx, limits.PeerTimeout)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { m.CertWarnings = s.certWarnings(short) })
	m.Nodes = s.queryNodes(ctx)
	m.SharedPlaces = sharedPlaces(m.GetNodes())
	wg.Wait()
	return m, nil
}

// countPairs counts the pairs that the caller may see.
func (s *Service) countPairs(ctx context.Context) (n uint32) {
	visible := s.visiblePairIDs(ctx)
	if visible == nil {
		return uint32(s.Ledger.Count())
	}
	for id := range visible {
		if r, ok := s.Ledger.Pair(id); ok && visible[id] && r.Stage != pair.StageRemoved {
			n++
		}
	}
	return n
}

// listMembers merges the nodes of the Raft configuration and of the ledger. A node that is being added may be in only
// one.
func (s *Service) listMembers(st backend.Status) []*witnessv1.NodeStatus {
	byID := make(map[string]*witnessv1.NodeStatus)
	of := func(id string) *witnessv1.NodeStatus {
		if byID[id] == nil {
			byID[id] = &witnessv1.NodeStatus{Id: id}
		}
		return byID[id]
	}
	for _, n := range s.AdvertisedNodes(st) {
		m := of(n.ID)
		m.RaftAddress = n.RaftAddress
		m.ApiAddress = n.APIAddress
	}
	for _, member := range st.Members {
		m := of(member.ID)
		m.RaftAddress = member.RaftAddress
		m.Voter = member.Voter
		if member.Heard >= 0 {
			m.LastContact = durationpb.New(member.Heard)
		}
	}
	self := of(s.NodeID)
	self.Reachable = true
	self.Version = s.Version
	self.Uptime, self.Sessions = durationpb.New(s.Uptime()), uint32(s.agents.Sessions())
	self.AppliedIndex = s.Ledger.AppliedIndex()
	if k := s.Identity; k != nil {
		self.CertificateExpires, self.CertificateTrouble = timestamppb.New(k.Expires()), limits.TruncateText(k.Trouble())
		self.CertificateSuperseded, self.CertificateRenewBy = k.Superseded(), timestamppb.New(k.RenewBy())
	}
	self.Insecure = s.Identity == nil
	self.Place = s.Place
	self.WitnessId, self.Participation = st.WitnessID, ownParticipation(st)
	if st.DiskFree != nil {
		self.DiskFree = st.DiskFree()
	}
	if st.CommitTime > 0 {
		self.CommitTime = durationpb.New(st.CommitTime)
	}
	if st.Describe != nil {
		st.Describe(self)
	}
	leader := s.Group.Leader()
	all := make([]*witnessv1.NodeStatus, 0, len(byID))
	for _, m := range byID {
		m.Leader = m.GetId() == leader
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *witnessv1.NodeStatus) int { return strings.Compare(a.GetId(), b.GetId()) })
	return all
}

// certWarnings returns the hosts of the caller's pairs and clusters that have a certificate warning. The last report
// of an unreachable host counts too, because the certificate may be the cause.
func (s *Service) certWarnings(ctx context.Context) []string {
	o, err := s.CurrentTerm()
	if err != nil {
		return nil
	}
	all, err := o.ReadPairs(ctx, "")
	if err != nil {
		return nil // the lost quorum is reported instead
	}
	hosts := make(map[string]bool)
	for _, l := range s.visiblePairs(ctx, all) {
		for _, m := range l.Record.Hosts() {
			if report, _, reported := l.Watch.SeenOf(l.Record, m.Host, l.Now); reported &&
				convert.DisplayReport(l.Record.ID, report).GetEngine().GetCertWarning() {
				hosts[string(m.Host)] = true
			}
		}
	}
	clusters, _ := s.readAnyClusters(ctx) // empty if the term has ended
	for _, c := range clusters {
		for i, n := range c.Record.Nodes {
			if convert.HasCertWarning(c.Hosts[i]) {
				hosts[string(n.Host)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(hosts))
}

// AddNode adds a node. It returns when the node has caught up and is a voter.
func (s *Service) AddNode(
	ctx context.Context, req *witnessv1.AddNodeRequest,
) (*witnessv1.AddNodeResponse, error) {
	if bad := limits.CheckName("node name", req.GetId()); bad != nil {
		return nil, s.Refuse(bad, "")
	}
	for what, address := range map[string]string{
		"raft address": req.GetRaftAddress(), "api address": req.GetApiAddress(),
	} {
		if bad := limits.CheckAddress(what, address); bad != nil {
			return nil, s.Refuse(bad, "")
		}
	}
	n := ledger.Node{ID: req.GetId(), RaftAddress: req.GetRaftAddress(), APIAddress: req.GetApiAddress()}
	done, err := s.admitNodes(ctx, n.ID, n.RaftAddress, n.APIAddress)
	if err != nil {
		return nil, err
	}
	defer done()
	if refusal := s.checkReachable(ctx, n); refusal != nil {
		return nil, s.Refuse(refusal, "")
	}
	if err := s.audit.RecordIntent(ctx); err != nil {
		return nil, s.groupFailure(err)
	}
	if err := s.Group.AddNode(ctx, n); err != nil {
		return nil, s.groupFailure(err)
	}
	return &witnessv1.AddNodeResponse{}, nil
}

// checkReachable checks that a new node's API address accepts connections before it is advertised. Existing voters are
// skipped, because a new address may be registered before the node moves there.
func (s *Service) checkReachable(ctx context.Context, n ledger.Node) *pair.Refusal {
	for _, m := range s.Group.Status().Members {
		if m.ID == n.ID && m.Voter {
			return nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, limits.LeaderWaitTimeout)
	defer cancel()
	conn, err := s.Dial(ctx, n.APIAddress)
	if err != nil {
		s.Log.InfoContext(ctx, "new node is unreachable", "node", n.ID, "address", n.APIAddress, "error", err)
		return apierr.NodeUnreachable(n.ID, n.APIAddress)
	}
	_ = conn.Close()
	return nil
}

// RemoveNode removes a node from the witness.
func (s *Service) RemoveNode(
	ctx context.Context, req *witnessv1.RemoveNodeRequest,
) (*witnessv1.RemoveNodeResponse, error) {
	done, err := s.admitNodes(ctx, req.GetId())
	if err != nil {
		return nil, err
	}
	defer done()
	if refusal := s.checkRemoval(ctx, req.GetId()); refusal != nil {
		return nil, s.Refuse(refusal, "")
	}
	if err := s.audit.RecordIntent(ctx); err != nil {
		return nil, s.groupFailure(err)
	}
	if err := s.Group.RemoveNode(ctx, req.GetId()); err != nil {
		return nil, s.groupFailure(err)
	}
	return &witnessv1.RemoveNodeResponse{}, nil
}

// TransferLeadership hands the leadership to another node and returns the new leader.
func (s *Service) TransferLeadership(
	ctx context.Context, req *witnessv1.TransferLeadershipRequest,
) (*witnessv1.TransferLeadershipResponse, error) {
	err := s.audit.RecordIntent(ctx)
	if err == nil {
		err = s.Group.Transfer(ctx, req.GetTo())
	}
	if errors.Is(err, leader.ErrNotLeading) && req.GetTo() == "" {
		// The leadership is already moving. A retry on the next leader would move it again, possibly back.
		return nil, s.Refuse(&pair.Refusal{Reason: apierr.ReasonGroupChange, Do: "see witnessctl status",
			Detail: "node " + s.NodeID + " is already transferring its leadership"}, "")
	}
	if err != nil {
		return nil, s.groupFailure(err)
	}
	for deadline := time.NewTimer(limits.LeaderWaitTimeout); ; {
		if leader := s.Group.Leader(); leader != "" && leader != s.NodeID {
			deadline.Stop()
			return &witnessv1.TransferLeadershipResponse{Leader: leader}, nil
		}
		select {
		case <-deadline.C:
			return &witnessv1.TransferLeadershipResponse{}, nil
		case <-ctx.Done():
			deadline.Stop()
			return nil, s.ToStatus(ctx.Err(), "")
		case <-time.After(limits.LeaderRetryInterval):
		}
	}
}

// groupFailure converts the error of a membership or leadership change to a gRPC status.
func (s *Service) groupFailure(err error) error {
	if errors.Is(err, leader.ErrOutcomeUnknown) {
		return s.Refuse(&pair.Refusal{Reason: apierr.ReasonOutcomeUnknown,
			Detail: "the leader was lost; the membership change may or may not have been applied",
			Do:     "see witnessctl status before trying again"}, "")
	}
	for _, known := range []error{leader.ErrNotLeading, leader.ErrBusy, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, known) {
			return s.ToStatus(err, "")
		}
	}
	if refusal, ok := errors.AsType[*pair.Refusal](err); ok {
		return s.Refuse(refusal, "")
	}
	return s.Refuse(&pair.Refusal{Reason: apierr.ReasonGroupChange, Detail: err.Error()}, "")
}

// Snapshot streams a backup of everything committed before the call.
func (s *Service) Snapshot(
	_ *witnessv1.SnapshotRequest, stream grpc.ServerStreamingServer[witnessv1.SnapshotResponse],
) error {
	if err := s.Group.Read(stream.Context()); err != nil {
		return s.ToStatus(err, "")
	}
	out := bufio.NewWriterSize(chunkWriter{stream}, limits.SnapshotChunkBytes)
	if err := s.Group.Backup(stream.Context(), out); err != nil {
		return s.ToStatus(err, "")
	}
	return out.Flush()
}

// chunkWriter is an io.Writer that sends a snapshot in messages of bounded size.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[witnessv1.SnapshotResponse]
}

func (c chunkWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), limits.SnapshotChunkBytes)
		if err := c.stream.Send(&witnessv1.SnapshotResponse{Chunk: rest[:n]}); err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
	return len(p), nil
}
