package rpc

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
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// witnessService is about the witness itself.
type witnessService struct {
	witnessv1.UnimplementedWitnessServiceServer
	*Server
}

// GetStatus returns this node's view of the witness and, unless the request is local, each other node's own
// status.
func (w witnessService) GetStatus(
	ctx context.Context, req *witnessv1.GetStatusRequest,
) (*witnessv1.GetStatusResponse, error) {
	st := w.group.Status()
	leader := w.group.Leader()
	if w.noMember(st) {
		leader = "" // Raft remembers the last one for a moment
	}
	term, _ := w.leading()
	m := &witnessv1.GetStatusResponse{
		Node: w.node, Leader: leader, Term: st.Term, CommitIndex: st.Committed,
		AppliedIndex: w.ledger.AppliedIndex(), Generation: w.ledger.Generation(),
		Pairs: w.countPairs(ctx), At: timestamp(w.wall()),
		Ready: term != nil || leader != "" && leader != w.node,
	}
	if st.LastCommitted != nil {
		if index, err := st.LastCommitted(); err == nil { // an unreadable log stops the node anyway
			m.CommitIndex = index
		}
	}
	if req.GetLocal() {
		m.Nodes = w.listMembers(st)
		return m, nil
	}
	short, cancel := context.WithTimeout(ctx, reach)
	defer cancel()
	var asked sync.WaitGroup
	asked.Go(func() { m.CertWarnings = w.certWarnings(short) })
	m.Nodes = w.queryNodes(ctx)
	m.SharedPlaces = sharedPlaces(m.GetNodes())
	asked.Wait()
	return m, nil
}

// countPairs counts the pairs that the caller may see.
func (w witnessService) countPairs(ctx context.Context) (n uint32) {
	visible := w.visiblePairIDs(ctx)
	if visible == nil {
		return uint32(w.ledger.Count())
	}
	for id := range visible {
		if r, ok := w.ledger.Pair(id); ok && visible[id] && r.Stage != pair.StageRemoved {
			n++
		}
	}
	return n
}

// listMembers merges the nodes of the Raft configuration and of the ledger. A node that is being added may be in only
// one.
func (w witnessService) listMembers(st Status) []*witnessv1.NodeStatus {
	byID := make(map[string]*witnessv1.NodeStatus)
	of := func(id string) *witnessv1.NodeStatus {
		if byID[id] == nil {
			byID[id] = &witnessv1.NodeStatus{Id: id}
		}
		return byID[id]
	}
	for _, n := range w.namedNodes(st) {
		m := of(n.ID)
		m.RaftAddress, m.ApiAddress = n.RaftAddress, n.APIAddress
	}
	for _, member := range st.Members {
		m := of(member.ID)
		m.RaftAddress, m.Voter = member.RaftAddress, member.Voter
		if member.Heard >= 0 {
			m.LastContact = durationpb.New(member.Heard)
		}
	}
	self := of(w.node)
	self.Reachable, self.Version = true, w.version
	self.Uptime, self.Sessions = durationpb.New(w.uptime()), uint32(w.sessions.count())
	self.AppliedIndex = w.ledger.AppliedIndex()
	if k := w.identity; k != nil {
		self.CertificateExpires, self.CertificateTrouble = timestamppb.New(k.Expires()), cut(k.Trouble())
		self.CertificateSuperseded, self.CertificateRenewBy = k.Superseded(), timestamppb.New(k.RenewBy())
	}
	self.Insecure = w.identity == nil
	self.Place = w.place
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
	leader := w.group.Leader()
	all := make([]*witnessv1.NodeStatus, 0, len(byID))
	for _, m := range byID {
		m.Leader = m.GetId() == leader
		all = append(all, m)
	}
	slices.SortFunc(all, func(a, b *witnessv1.NodeStatus) int { return strings.Compare(a.GetId(), b.GetId()) })
	return all
}

// queryNodes returns the members with their self-reported status and, on the leader, their Raft participation. A
// node whose API does not respond in time is unreachable.
func (w witnessService) queryNodes(ctx context.Context) []*witnessv1.NodeStatus {
	led := w.group.Leader() == w.node
	st := w.group.Status()
	all := w.listMembers(st)
	var asked sync.WaitGroup
	for _, n := range all {
		if n.GetId() != w.node && n.GetApiAddress() != "" {
			asked.Go(func() { w.queryNode(ctx, n) })
		}
	}
	var answering []string
	if st.Answering != nil {
		if answering = st.Answering(ctx); answering == nil && led {
			answering = []string{} // this node has just lost the leadership, and its last contacts prove nothing
		}
	}
	asked.Wait()
	for _, n := range all {
		n.Participation = mergeParticipation(n, st.WitnessID, answering)
	}
	return all
}

// queryNode adds to n what that node reports about itself.
func (w witnessService) queryNode(ctx context.Context, n *witnessv1.NodeStatus) {
	ctx, cancel := context.WithTimeout(ctx, reach)
	defer cancel()
	conn, err := w.peers.ready(ctx, n.GetId())
	if err != nil {
		n.Insecure = errors.Is(err, errNoTLS)
		return
	}
	said, err := witnessv1.NewWitnessServiceClient(conn).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: true})
	if err != nil || said.GetNode() != n.GetId() {
		return
	}
	for _, own := range said.GetNodes() {
		if own.GetId() == n.GetId() {
			n.Reachable, n.Version, n.Uptime = true, own.GetVersion(), own.GetUptime()
			n.Sessions, n.AppliedIndex = own.GetSessions(), own.GetAppliedIndex()
			n.CertificateExpires, n.CertificateTrouble = own.GetCertificateExpires(), own.GetCertificateTrouble()
			n.Insecure, n.CertificateSuperseded = own.GetInsecure(), own.GetCertificateSuperseded()
			n.CertificateRenewBy, n.Place = own.GetCertificateRenewBy(), own.GetPlace()
			n.DiskFree, n.CommitTime = own.GetDiskFree(), own.GetCommitTime()
			n.CaExpiry, n.Backup = own.GetCaExpiry(), own.GetBackup()
			n.WitnessId, n.Participation = own.GetWitnessId(), own.GetParticipation()
		}
	}
}

// certWarnings returns the hosts of the caller's pairs that have a certificate warning. The last report of an
// unreachable host counts too, because the certificate may be the cause.
func (w witnessService) certWarnings(ctx context.Context) []string {
	o, err := w.term()
	if err != nil {
		return nil
	}
	all, err := o.Look(ctx, "")
	if err != nil {
		return nil // the lost quorum is reported instead
	}
	hosts := make(map[string]bool)
	for _, l := range w.visiblePairs(ctx, all) {
		for _, m := range l.Record.Members {
			if report, _, heard := l.Watch.SeenOf(l.Record, m.Host, l.Now); heard &&
				shownReport(l.Record.ID, report).GetEngine().GetCertWarning() {
				hosts[string(m.Host)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(hosts))
}

// AddNode adds a node. It returns when the node has caught up and is a voter.
func (w witnessService) AddNode(
	ctx context.Context, req *witnessv1.AddNodeRequest,
) (*witnessv1.AddNodeResponse, error) {
	if bad := checkName("node name", req.GetId()); bad != nil {
		return nil, w.refused(bad, "")
	}
	for what, address := range map[string]string{
		"raft address": req.GetRaftAddress(), "api address": req.GetApiAddress(),
	} {
		if bad := checkAddress(what, address); bad != nil {
			return nil, w.refused(bad, "")
		}
	}
	n := ledger.Node{ID: req.GetId(), RaftAddress: req.GetRaftAddress(), APIAddress: req.GetApiAddress()}
	if refusal := w.checkReachable(ctx, n); refusal != nil {
		return nil, w.refused(refusal, "")
	}
	if err := w.auditIntent(ctx); err != nil {
		return nil, w.groupFailure(err)
	}
	if err := w.group.AddNode(ctx, n); err != nil {
		return nil, w.groupFailure(err)
	}
	return &witnessv1.AddNodeResponse{}, nil
}

// checkReachable checks that a new node's API address accepts connections before it is advertised. Existing voters are
// skipped, because a new address may be registered before the node moves there.
func (w witnessService) checkReachable(ctx context.Context, n ledger.Node) *pair.Refusal {
	for _, m := range w.group.Status().Members {
		if m.ID == n.ID && m.Voter {
			return nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err := w.peers.dial(ctx, n.APIAddress)
	if err != nil {
		w.log.InfoContext(ctx, "new node is unreachable", "node", n.ID, "address", n.APIAddress, "error", err)
		return NodeUnreachable(n.ID, n.APIAddress)
	}
	_ = conn.Close()
	return nil
}

// RemoveNode removes a node from the witness.
func (w witnessService) RemoveNode(
	ctx context.Context, req *witnessv1.RemoveNodeRequest,
) (*witnessv1.RemoveNodeResponse, error) {
	if err := w.auditIntent(ctx); err != nil {
		return nil, w.groupFailure(err)
	}
	if err := w.group.RemoveNode(ctx, req.GetId()); err != nil {
		return nil, w.groupFailure(err)
	}
	return &witnessv1.RemoveNodeResponse{}, nil
}

// TransferLeadership hands the leadership to another node and returns the new leader.
func (w witnessService) TransferLeadership(
	ctx context.Context, req *witnessv1.TransferLeadershipRequest,
) (*witnessv1.TransferLeadershipResponse, error) {
	err := w.auditIntent(ctx)
	if err == nil {
		err = w.group.Transfer(ctx, req.GetTo())
	}
	if errors.Is(err, arbiter.ErrNotLeading) && req.GetTo() == "" {
		// The leadership is already moving. A retry on the next leader would move it again, possibly back.
		return nil, w.refused(&pair.Refusal{Reason: reasonGroup, Do: "see witnessctl status",
			Detail: "node " + w.node + " is already transferring its leadership"}, "")
	}
	if err != nil {
		return nil, w.groupFailure(err)
	}
	for deadline := time.NewTimer(patience); ; {
		if leader := w.group.Leader(); leader != "" && leader != w.node {
			deadline.Stop()
			return &witnessv1.TransferLeadershipResponse{Leader: leader}, nil
		}
		select {
		case <-deadline.C:
			return &witnessv1.TransferLeadershipResponse{}, nil
		case <-ctx.Done():
			deadline.Stop()
			return nil, w.failure(ctx.Err(), "")
		case <-time.After(again):
		}
	}
}

// groupFailure converts the error of a membership or leadership change to a gRPC status.
func (w witnessService) groupFailure(err error) error {
	if errors.Is(err, arbiter.ErrOutcomeUnknown) {
		return w.refused(&pair.Refusal{Reason: reasonOutcomeUnknown,
			Detail: "the leader was lost; the membership change may or may not have been applied",
			Do:     "see witnessctl status before trying again"}, "")
	}
	for _, known := range []error{arbiter.ErrNotLeading, arbiter.ErrBusy, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, known) {
			return w.failure(err, "")
		}
	}
	if refusal, ok := errors.AsType[*pair.Refusal](err); ok {
		return w.refused(refusal, "")
	}
	return w.refused(&pair.Refusal{Reason: reasonGroup, Detail: err.Error()}, "")
}

// Snapshot streams a backup of everything committed before the call.
func (w witnessService) Snapshot(
	_ *witnessv1.SnapshotRequest, stream grpc.ServerStreamingServer[witnessv1.SnapshotResponse],
) error {
	if err := w.group.Read(stream.Context()); err != nil {
		return w.failure(err, "")
	}
	out := bufio.NewWriterSize(chunkWriter{stream}, snapshotRun)
	if err := w.group.Backup(stream.Context(), out); err != nil {
		return w.failure(err, "")
	}
	return out.Flush()
}

// chunkWriter is an io.Writer that sends a snapshot in messages of bounded size.
type chunkWriter struct {
	stream grpc.ServerStreamingServer[witnessv1.SnapshotResponse]
}

func (c chunkWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), snapshotRun)
		if err := c.stream.Send(&witnessv1.SnapshotResponse{Chunk: rest[:n]}); err != nil {
			return 0, err
		}
		rest = rest[n:]
	}
	return len(p), nil
}
