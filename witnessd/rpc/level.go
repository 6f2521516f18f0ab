package rpc

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

// levelQueryTimeout limits the query of a new node, which includes a TLS handshake over a link that may be slow.
const levelQueryTimeout = 10 * time.Second

// levelService returns the health service name that advertises support for a format level of the Raft log. Older
// releases report the service as unknown.
func levelService(level uint32) string { return fmt.Sprintf("witnesslog.v1.level.%d", level) }

// reportLevels advertises the format levels that this release can read.
func (s *Server) reportLevels() {
	for level := uint32(1); level <= ledger.Level; level++ {
		s.health.SetServingStatus(levelService(level), healthv1.HealthCheckResponse_SERVING)
	}
}

// NodesBelowLevel returns the other Raft members that do not support a log format level, and those that did not
// respond.
func (s *Server) NodesBelowLevel(ctx context.Context, level uint32) (outdated, unreachable []string) {
	ctx, cancel := context.WithTimeout(ctx, limits.LeaderWaitTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, m := range s.node.Group.Status().Members {
		if m.ID == s.node.NodeID {
			continue
		}
		wg.Go(func() {
			conn, err := s.node.Peers.WaitReady(ctx, m.ID)
			if err == nil {
				err = queryLevel(ctx, conn, level)
			}
			mu.Lock()
			defer mu.Unlock()
			switch {
			case status.Code(err) == codes.NotFound:
				outdated = append(outdated, m.ID)
			case err != nil:
				unreachable = append(unreachable, m.ID)
			}
		})
	}
	wg.Wait()
	slices.Sort(outdated)
	slices.Sort(unreachable)
	return outdated, unreachable
}

// CheckFormatLevel refuses a new node that cannot read the Raft log. Raft stores entries before it applies them, so
// that node would get a vote and then exit.
func (s *Server) CheckFormatLevel(ctx context.Context, n ledger.Node) error {
	ctx, cancel := context.WithTimeout(ctx, levelQueryTimeout)
	defer cancel()
	pool := s.node.NewPeerPool() // the shared pool keeps connections to members only
	defer pool.Close()
	conn, err := pool.Get(n.APIAddress)
	if err == nil {
		err = queryLevel(ctx, conn, s.node.Ledger.Level(), grpc.WaitForReady(true))
	}
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.NotFound:
		return &pair.Refusal{Reason: apierr.ReasonGroupChange,
			Detail: "node " + n.ID + " runs an older release, which cannot read this witness's Raft log",
			Do:     "upgrade witnessd on " + n.ID + " (from a release before 0.5.0, through 0.5.0), restart it, then retry"}
	default:
		s.node.Log.InfoContext(ctx, "new node is unreachable", "node", n.ID, "address", n.APIAddress, "error", err)
		return &pair.Refusal{Reason: apierr.ReasonNodeUnreachable,
			Detail: "the API of node " + n.ID + " does not respond at " + n.APIAddress,
			Do:     "check the API address, then retry; the log of " + s.node.NodeID + " has the cause"}
	}
}

// queryLevel returns nil if a node supports a level, and the status NotFound if its release does not.
func queryLevel(ctx context.Context, conn *grpc.ClientConn, level uint32, options ...grpc.CallOption) error {
	request := &healthv1.HealthCheckRequest{Service: levelService(level)}
	response, err := healthv1.NewHealthClient(conn).Check(ctx, request, options...)
	if err == nil && response.GetStatus() != healthv1.HealthCheckResponse_SERVING {
		return status.Error(codes.Unavailable, "the node is stopping")
	}
	return err
}
