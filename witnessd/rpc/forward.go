package rpc

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// This file forwards calls to the leader. It matches services by name, so a new method needs no change here.

// forwardedByKey is the metadata key that marks a forwarded call. Such a call is never forwarded again, or it would
// loop between two nodes that each consider the other the leader.
const forwardedByKey = "witness-passed-on-by"

// needsLeader reports whether a call must be served by the leader.
func needsLeader(method string, req any) bool {
	switch {
	case strings.HasPrefix(method, "/"+witnessv1.AdminService_ServiceDesc.ServiceName+"/"):
	case strings.HasPrefix(method, "/"+witnessv1.WitnessService_ServiceDesc.ServiceName+"/"):
	case strings.HasPrefix(method, "/"+witnessv1.EnrollService_ServiceDesc.ServiceName+"/"):
	default:
		return false
	}
	if r, ok := req.(interface{ GetStale() bool }); ok && r.GetStale() {
		return false
	}
	if r, ok := req.(interface{ GetLocal() bool }); ok && r.GetLocal() {
		return false
	}
	// A follower's events and samples lag slightly but are never wrong, and its stream survives leader changes.
	return method != witnessv1.AdminService_WatchEvents_FullMethodName &&
		method != witnessv1.AdminService_ListSamples_FullMethodName
}

// isReadOnly reports whether a method changes nothing, and so can be retried after any transport failure.
func isReadOnly(method string) bool {
	for _, prefix := range []string{"Get", "List", "Watch", "Explain", "Snapshot"} {
		if strings.HasPrefix(backend.MethodName(method), prefix) {
			return true
		}
	}
	return false
}

// forwardUnary is the interceptor that forwards a call, unless this node leads or the call does not need the leader.
func (s *Server) forwardUnary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	if !needsLeader(info.FullMethod, req) {
		if err := s.authorizePair(ctx, info.FullMethod, req); err != nil {
			return nil, err
		}
		return handler(ctx, req)
	}
	var answer any
	err := s.runOnLeader(ctx, info.FullMethod, func() (err error) {
		if err := s.authorizePair(ctx, info.FullMethod, req); err != nil {
			return err
		}
		ctx, a := s.startAudit(ctx, info.FullMethod, req)
		answer, err = handler(ctx, req)
		s.finishAudit(ctx, a, answer, err)
		return err
	}, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		out, err := messageOf(info.FullMethod, protoreflect.MethodDescriptor.Output)
		if err != nil {
			return err
		}
		answer = out
		return conn.Invoke(ctx, info.FullMethod, req, out)
	})
	if err != nil && info.FullMethod == witnessv1.WitnessService_GetStatus_FullMethodName &&
		apierr.NeverReachedLeader(err) {
		return handler(ctx, req) // the status matters most when there is no leader
	}
	if err != nil {
		return nil, err
	}
	return answer, nil
}

// forwardStream is the forwarding interceptor for server streams. If the leader is lost, the call restarts on the next
// leader while the caller's stream stays open.
func (s *Server) forwardStream(
	srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	if info.IsClientStream {
		return handler(srv, ss)
	}
	req, err := messageOf(info.FullMethod, protoreflect.MethodDescriptor.Input)
	if err != nil {
		return err
	}
	if err := ss.RecvMsg(req); err != nil {
		return err
	}
	replay := &replayStream{ServerStream: ss, request: req}
	if !needsLeader(info.FullMethod, req) {
		return handler(srv, replay)
	}
	ctx, cancel := s.untilStop(ss.Context())
	defer cancel()
	// A snapshot is a single file, which another leader cannot continue.
	failIfPartial := func(err error) error {
		if replay.sent > 0 && info.FullMethod == witnessv1.WitnessService_Snapshot_FullMethodName &&
			(apierr.NeverReachedLeader(err) || status.Code(err) == codes.Unavailable) {
			return s.node.Refuse(&pair.Refusal{Reason: apierr.ReasonStreamCut, Detail: "the leader was lost",
				Do: "take the backup again"}, "")
		}
		return err
	}
	for {
		sent := replay.sent
		err := s.runOnLeader(ctx, info.FullMethod, func() error {
			err := failIfPartial(handler(srv, replay))
			_, a := s.startAudit(ctx, info.FullMethod, req)
			s.finishAudit(ctx, a, nil, err)
			return err
		}, func(ctx context.Context, conn *grpc.ClientConn) error {
			return failIfPartial(proxyStream(ctx, conn, info.FullMethod, replay))
		})
		select {
		case <-s.node.Stopping:
			return s.node.StoppingError()
		default:
		}
		// A stream that made progress gets a fresh timeout to find a leader.
		if err == nil || !apierr.NeverReachedLeader(err) || replay.sent == sent {
			return err
		}
	}
}

// runOnLeader serves a call locally if this node leads, and remotely otherwise. It waits briefly for a leader, and
// retries calls that are known not to have reached one.
func (s *Server) runOnLeader(
	ctx context.Context, method string, local func() error, remote func(context.Context, *grpc.ClientConn) error,
) error {
	giveUp := time.NewTimer(limits.LeaderWaitTimeout)
	defer giveUp.Stop()
	for {
		term, changed := s.node.Leading()
		if term == nil && !isForwarded(ctx) {
			if st := s.node.Group.Status(); s.node.NotMember(st) {
				return s.node.Refuse(s.node.NotMemberRefusal(st, apierr.ReasonNoLeader), "")
			}
		}
		err := s.node.Refuse(&pair.Refusal{Reason: apierr.ReasonNoLeader, Detail: "node " + s.node.NodeID + " has no leader",
			Do: "try again; if this persists, see witnessctl status"}, "")
		switch leaderID := s.node.Group.Leader(); {
		case term != nil:
			err = local()
		case isForwarded(ctx):
			return s.node.ToStatus(leader.ErrNotLeading, "")
		case leaderID != "" && leaderID != s.node.NodeID:
			err = s.callLeader(ctx, leaderID, method, remote)
		}
		if err == nil || !apierr.NeverReachedLeader(err) || isForwarded(ctx) {
			return err
		}
		select {
		case <-giveUp.C:
			return err
		case <-s.node.Stopping:
			return s.node.StoppingError()
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		case <-changed:
		case <-time.After(limits.LeaderRetryInterval):
		}
	}
}

// callLeader makes a call on the leader. A transport error becomes NO_LEADER if a retry is safe, and OUTCOME_UNKNOWN
// otherwise.
func (s *Server) callLeader(
	ctx context.Context, leaderID, method string, remote func(context.Context, *grpc.ClientConn) error,
) error {
	conn, err := s.node.Peers.WaitReady(ctx, leaderID)
	if err != nil {
		return s.node.Refuse(&pair.Refusal{Reason: apierr.ReasonNoLeader,
			Detail: "the leader " + leaderID + " cannot be reached from node " + s.node.NodeID, Do: "try another node"}, "")
	}
	forwarded := append(callerMetadata(backend.CallerOf(ctx)), forwardedByKey, s.node.NodeID)
	err = remote(metadata.AppendToOutgoingContext(ctx, forwarded...), conn)
	switch {
	case err == nil, apierr.ReasonOf(err) != "", ctx.Err() != nil, status.Code(err) != codes.Unavailable:
		return err
	case isReadOnly(method):
		return s.node.Refuse(&pair.Refusal{Reason: apierr.ReasonNoLeader,
			Detail: "the leader " + leaderID + " was lost", Do: "try again"}, "")
	default:
		return s.node.ToStatus(leader.ErrOutcomeUnknown, "")
	}
}

func isForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, forwardedByKey)) > 0
}

// proxyStream copies the leader's response stream to the caller.
func proxyStream(ctx context.Context, conn *grpc.ClientConn, method string, replay *replayStream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	up, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return err
	}
	if err := up.SendMsg(replay.request); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := up.CloseSend(); err != nil {
		return err
	}
	for {
		m, err := messageOf(method, protoreflect.MethodDescriptor.Output)
		if err != nil {
			return err
		}
		if err := up.RecvMsg(m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := replay.SendMsg(m); err != nil {
			return err
		}
	}
}

// replayStream replays an already received request on each attempt of the handler.
type replayStream struct {
	grpc.ServerStream
	request proto.Message
	sent    int
}

func (r *replayStream) RecvMsg(m any) error {
	into, ok := m.(proto.Message)
	if !ok {
		return status.Errorf(codes.Internal, "%T is not a message", m)
	}
	proto.Merge(into, r.request)
	return nil
}

func (r *replayStream) SendMsg(m any) error {
	r.sent++
	return r.ServerStream.SendMsg(m)
}

// messageOf returns an empty request or response of a method.
func messageOf(
	method string, side func(protoreflect.MethodDescriptor) protoreflect.MessageDescriptor,
) (proto.Message, error) {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", "."))
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		return nil, status.Errorf(codes.Unimplemented, "method %s is not known to this release", method)
	}
	descriptor, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, status.Errorf(codes.Unimplemented, "%s is not a method", method)
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByName(side(descriptor).FullName())
	if err != nil {
		return nil, status.Errorf(codes.Internal, "message of %s: %v", method, err)
	}
	return kind.New().Interface(), nil
}
