package admin

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/cluster"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
	"github.com/witnessd/witnessd/witnessd/rpc/limits"
)

const (
	// maxPageBytes keeps a page, or a message of a watch, below the 4 MiB that a gRPC client accepts by default.
	maxPageBytes = 3 << 20
	// pageTokenPrefix precedes the last name of a page. A name, unlike an offset, stays valid on every node and while
	// pairs are created and removed.
	pageTokenPrefix = "after:"
)

// ListPairs returns the pairs that the caller may see.
func (s *Service) ListPairs(
	ctx context.Context, req *witnessv1.ListPairsRequest,
) (*witnessv1.ListPairsResponse, error) {
	p, err := s.parsePage(req)
	if err != nil {
		return nil, err
	}
	if req.GetStale() {
		m := &witnessv1.ListPairsResponse{AsOf: s.asOf(true)}
		caller := backend.CallerOf(ctx)
		records := slices.DeleteFunc(s.Ledger.Pairs(), func(r pair.Record) bool { return !s.CanAccess(caller, r.ID) })
		m.Pairs, m.NextPageToken = fillPage(p, records, func(r pair.Record) string { return r.Name }, s.stalePairMessage)
		return m, nil
	}
	all, err := s.readPairs(ctx, "")
	if err != nil {
		return nil, err
	}
	done, err := s.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	m := &witnessv1.ListPairsResponse{AsOf: s.asOf(false)}
	m.Pairs, m.NextPageToken = fillPage(p, s.visiblePairs(ctx, all),
		func(l leader.PairSnapshot) string { return l.Record.Name },
		func(l leader.PairSnapshot) *witnessv1.Pair { return s.pairMessage(l, nil) })
	return m, nil
}

// ListClusters returns the clusters that the caller may see.
func (s *Service) ListClusters(
	ctx context.Context, req *witnessv1.ListClustersRequest,
) (*witnessv1.ListClustersResponse, error) {
	p, err := s.parsePage(req)
	if err != nil {
		return nil, err
	}
	if req.GetStale() {
		m := &witnessv1.ListClustersResponse{AsOf: s.asOf(true)}
		m.Clusters, m.NextPageToken = fillPage(p, s.visibleClusterRecords(ctx),
			func(r cluster.Record) string { return r.Name }, convert.FromClusterRecord)
		return m, nil
	}
	all, err := s.readClusters(ctx, "")
	if err != nil {
		return nil, err
	}
	done, err := s.acquireListSlot(ctx, "")
	if err != nil {
		return nil, err
	}
	defer done()
	m := &witnessv1.ListClustersResponse{AsOf: s.asOf(false)}
	nodes := s.Nodes()
	m.Clusters, m.NextPageToken = fillPage(p, all,
		func(c leader.ClusterSnapshot) string { return c.Record.Name },
		func(c leader.ClusterSnapshot) *witnessv1.Cluster { return clusterMessage(c, nodes) })
	return m, nil
}

// page selects a part of a list that is sorted by name. The zero value selects the whole list.
type page struct {
	after string
	size  uint32 // 0: no limit on the count or the bytes
}

type pageRequest interface {
	GetPageSize() uint32
	GetPageToken() string
}

func (s *Service) parsePage(req pageRequest) (page, error) {
	after, ok := strings.CutPrefix(req.GetPageToken(), pageTokenPrefix)
	if !ok && after != "" {
		return page{}, s.Refuse(apierr.BadRequest("pass the next_page_token of the previous page, or none",
			"page_token is not valid"), "")
	}
	return page{after: after, size: req.GetPageSize()}, nil
}

// fillPage converts the items of a page, and returns the token of the next page if there is one. A page has at least
// one item, so that a listing always advances.
func fillPage[T any, M proto.Message](p page, sorted []T, name func(T) string, toMessage func(T) M) ([]M, *string) {
	var list []M
	bytes := 0
	for i, item := range sorted {
		if name(item) <= p.after {
			continue
		}
		m := toMessage(item)
		if p.size > 0 {
			bytes += proto.Size(m)
			if len(list) == int(p.size) || (len(list) > 0 && bytes > maxPageBytes) {
				return list, new(pageTokenPrefix + name(sorted[i-1]))
			}
		}
		list = append(list, m)
	}
	return list, nil
}

// countFitting returns how many of the first items fit into one message of a watch: at least one, if there is any.
func countFitting[M proto.Message](items []M) int {
	bytes := 0
	for i, m := range items {
		bytes += proto.Size(m)
		if i > 0 && bytes > maxPageBytes {
			return i
		}
	}
	return len(items)
}

// listSlots is a semaphore for responses that list all pairs. With thousands of pairs, one costs as much as
// hundreds of heartbeats. Leases depend on heartbeats, so listings may use only half of the CPUs.
type listSlots chan struct{}

func newListSlots() listSlots { return make(listSlots, max(1, runtime.GOMAXPROCS(0)/2)) }

// acquireListSlot waits for a free slot, which is held until done is called. On timeout it returns BUSY with a retry
// delay. A request for a single pair needs no slot.
func (s *Service) acquireListSlot(ctx context.Context, name string) (done func(), err error) {
	if name != "" {
		return func() {}, nil
	}
	late := time.NewTimer(limits.LeaderWaitTimeout)
	defer late.Stop()
	select {
	case s.listSlots <- struct{}{}:
		return func() { <-s.listSlots }, nil
	case <-late.C:
		return nil, s.Refuse(&pair.Refusal{Reason: apierr.ReasonBusy, Detail: "too many requests are listing all pairs",
			Do: "retry in a few seconds, or request a single pair"}, "")
	case <-ctx.Done():
		return nil, s.ToStatus(ctx.Err(), "")
	}
}
