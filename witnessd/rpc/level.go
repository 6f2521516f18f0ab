package rpc

import (
	"context"
	"fmt"
	"slices"
	"sync"

	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/witnessd/witnessd/witnessd/internal/limits"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// levelService returns the health service name that advertises support for a format level of the Raft log. Older
// releases report the service as unknown.
func levelService(level uint32) string { return fmt.Sprintf("witnesslog.v1.level.%d", level) }

// reportLevels advertises the format levels that this release can read.
func (s *Server) reportLevels() {
	for level := uint32(1); level <= ledger.Level; level++ {
		s.health.SetServingStatus(levelService(level), healthv1.HealthCheckResponse_SERVING)
	}
}

// NodesBelowLevel returns the other Raft members that do not support a log format level, or are unreachable.
func (s *Server) NodesBelowLevel(ctx context.Context, level uint32) []string {
	ctx, cancel := context.WithTimeout(ctx, limits.LeaderWaitTimeout)
	defer cancel()
	var mu sync.Mutex
	var unsupported []string
	var wg sync.WaitGroup
	for _, m := range s.node.Group.Status().Members {
		if m.ID == s.node.NodeID {
			continue
		}
		wg.Go(func() {
			if s.readsLevel(ctx, m.ID, level) {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			unsupported = append(unsupported, m.ID)
		})
	}
	wg.Wait()
	slices.Sort(unsupported)
	return unsupported
}

func (s *Server) readsLevel(ctx context.Context, node string, level uint32) bool {
	conn, err := s.node.Peers.WaitReady(ctx, node)
	if err != nil {
		return false
	}
	response, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{Service: levelService(level)})
	return err == nil && response.GetStatus() == healthv1.HealthCheckResponse_SERVING
}
