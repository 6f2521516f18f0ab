package console

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// idleTimeout is how long the witness is watched after the last request. Streaming all pairs every second loads
	// the witness and the network.
	idleTimeout = 10 * time.Second
	// streamIdleTimeout is how long a node may send nothing before another is tried. It is generous, because reopening the
	// stream would slow a busy node further.
	streamIdleTimeout = 2 * staleTimeout
	// retryInterval is the delay before the stream is reopened.
	retryInterval = 500 * time.Millisecond
	// statusInterval is how often the witness's status is polled.
	statusInterval = 2 * time.Second
	// requestTimeout limits an API call for a page.
	requestTimeout = 2 * time.Second
	// leaderlessTimeout is how long a node without a leader may take for the status.
	leaderlessTimeout = 10 * time.Second
	// probeTimeout is how long a node may take for its own view after an idle time, and maxProbes how often that is tried.
	probeTimeout = time.Second
	maxProbes    = 3
)

// Run keeps the cache current while the console is in use, until ctx is canceled.
func (c *Console) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
			if !c.isIdle() {
				c.watchUntilIdle(ctx)
			}
		}
	}
}

// isIdle reports whether there was no request for idleTimeout.
func (c *Console) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return clock.Since(c.lastRequest) > idleTimeout
}

func (c *Console) watchUntilIdle(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.cachedSnapshot().statusPolled {
		c.findLiveNode(ctx)
	}
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { repeatEvery(ctx, retryInterval, c.followPairs) })
	parts.Go(func() { repeatEvery(ctx, retryInterval, c.readRecords) })
	parts.Go(func() { repeatEvery(ctx, statusInterval, c.pollStatus) })
	parts.Go(func() { repeatEvery(ctx, clustersInterval, c.pollClusters) })
	parts.Go(func() { repeatEvery(ctx, time.Minute, c.pollBackup) })
	parts.Go(func() {
		repeatEvery(ctx, retryInterval, func(ctx context.Context) {
			if p := c.cachedSnapshot(); p.asOf != nil {
				c.readIncidents(ctx, p)
			}
		})
	})
	for clock.Sleep(ctx, time.Second) == nil {
		if c.isIdle() {
			cancel()
		}
	}
}

// findLiveNode makes the client drop connections to nodes that were switched off during an idle time. Such a connection
// looks ready, and the stream of pairs would wait on it for several seconds.
func (c *Console) findLiveNode(ctx context.Context) {
	for range maxProbes {
		if _, err := c.fetchStatus(ctx, true, probeTimeout); err == nil {
			return
		}
	}
}

func repeatEvery(ctx context.Context, every time.Duration, do func(context.Context)) {
	for do(ctx); clock.Sleep(ctx, every) == nil; {
		do(ctx)
	}
}

var errStreamIdle = errors.New("the witness stopped responding")

// followPairs receives all pairs and their changes until the stream ends.
func (c *Console) followPairs(ctx context.Context) {
	attempt, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := c.adminClient().WatchPairs(attempt, &witnessv1.WatchPairsRequest{})
	idleTimer := time.AfterFunc(streamIdleTimeout, func() { cancel(errStreamIdle) })
	defer idleTimer.Stop()
	known := map[string]*entry{}
	// After a longer gap a state may have ended and come again.
	if last := c.cachedSnapshot(); clock.Since(last.received) <= idleTimeout {
		for _, e := range last.pairs {
			known[e.GetId()] = e
		}
	}
	current := map[string]*entry{}
	for err == nil {
		var m *witnessv1.WatchPairsResponse
		if m, err = stream.Recv(); err != nil {
			break
		}
		idleTimer.Reset(streamIdleTimeout)
		applyUpdate(current, known, m)
		if !m.GetComplete() {
			continue
		}
		known = maps.Clone(current)
		all := slices.SortedFunc(maps.Values(current), func(a, b *entry) int {
			return strings.Compare(a.GetName(), b.GetName())
		})
		c.updateSnapshot(func(p *snapshot) {
			p.pairs = all
			p.asOf = m.GetAsOf()
			p.received = clock.Now()
			p.streamError = ""
		})
	}
	if errors.Is(context.Cause(attempt), errStreamIdle) {
		err = errStreamIdle
	}
	if ctx.Err() == nil {
		c.updateSnapshot(func(p *snapshot) { p.streamError = errorText(err) })
	}
}

// applyUpdate applies a message of the stream to current. known holds the entries of the previous snapshot.
func applyUpdate(current, known map[string]*entry, m *witnessv1.WatchPairsResponse) {
	if m.GetReset_() {
		clear(current)
	}
	view.SetAsOf(m.GetPairs(), m.GetAsOf())
	for _, p := range m.GetPairs() {
		current[p.GetId()] = newEntry(p, known[p.GetId()])
	}
	for _, id := range m.GetRemoved() {
		delete(current, id)
	}
}

// readRecords replaces the pairs with one node's stored state when the witness has lost its leader. Without it, a
// console that is opened during the outage would show nothing.
func (c *Console) readRecords(ctx context.Context) {
	if p := c.cachedSnapshot(); !p.lacksLeader() || p.asOf.GetStale() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaderlessTimeout)
	defer cancel()
	a, err := c.adminClient().ListPairs(ctx, &witnessv1.ListPairsRequest{Stale: true})
	if err != nil {
		return
	}
	view.SetAsOf(a.GetPairs(), a.GetAsOf())
	var pairs []*entry
	for _, p := range a.GetPairs() {
		pairs = append(pairs, newEntry(p, nil))
	}
	c.updateSnapshot(func(p *snapshot) {
		if !p.isCurrent() {
			p.pairs = pairs
			p.asOf = a.GetAsOf()
			p.received = clock.Now()
		}
	})
}

// cachedSnapshot returns the latest snapshot without counting as activity.
func (c *Console) cachedSnapshot() *snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.snapshot
}

// pollStatus updates the witness's status. A node without a leader responds slowly, because it waits for an
// election and then for the nodes that are down. Meanwhile its local view replaces the outdated status.
func (c *Console) pollStatus(ctx context.Context) {
	set := func(s *witnessv1.GetStatusResponse, alone bool) {
		if ctx.Err() == nil { // a request that the console canceled is not a failure of the witness
			c.updateSnapshot(func(p *snapshot) {
				p.status = s
				p.alone = alone
				p.statusReceived = clock.Now()
				p.statusPolled = true
			})
		}
	}
	answered := make(chan *witnessv1.GetStatusResponse)
	go func() {
		s, _ := c.fetchStatus(ctx, false, leaderlessTimeout)
		answered <- s
	}()
	var s *witnessv1.GetStatusResponse
	select {
	case s = <-answered:
	case <-time.After(requestTimeout / 2):
		own, _ := c.fetchStatus(ctx, true, requestTimeout)
		if own != nil && own.GetLeader() == "" && c.needsOwnView() {
			set(own, true)
		}
		if s = <-answered; s == nil {
			own, _ = c.fetchStatus(ctx, true, requestTimeout)
			set(own, true)
			return
		}
	}
	set(s, false)
	if s != nil && s.GetLeader() == "" && c.cachedSnapshot().isCurrent() {
		c.preferNodeWithLeader(ctx)
	}
}

// preferNodeWithLeader sends a request that needs the leader, which moves the client on to a node that has one. The
// client stays with a node that answers, and a node that was removed or cut off still answers requests for the status.
func (c *Console) preferNodeWithLeader(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leaderlessTimeout)
	defer cancel()
	_, _ = c.adminClient().ListEvents(ctx, &witnessv1.ListEventsRequest{Limit: 1}) // only the choice of node matters
}

// needsOwnView reports whether a leaderless node's local view is more informative than the cached status.
func (c *Console) needsOwnView() bool {
	s := c.cachedSnapshot().status
	return s == nil || s.GetLeader() != ""
}

// fetchStatus returns the witness's status or, with local, the responding node's own view.
func (c *Console) fetchStatus(
	ctx context.Context, local bool, timeout time.Duration,
) (*witnessv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return witnessv1.NewWitnessServiceClient(c.options.Witness).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: local})
}

// pollBackup finds the latest snapshot download in the audit log.
func (c *Console) pollBackup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.adminClient().ListEvents(ctx, &witnessv1.ListEventsRequest{Lasting: true, Limit: 1000, Stale: true})
	if err != nil {
		return
	}
	for _, e := range slices.Backward(a.GetEvents()) {
		if e.GetCall() == "Snapshot" && e.GetKind() == "CHANGE" {
			c.updateSnapshot(func(p *snapshot) { p.backup = e })
			return
		}
	}
}

// errorText formats an error for display.
func errorText(err error) string {
	if errors.Is(err, io.EOF) {
		return "the witness closed the stream"
	}
	if st, ok := status.FromError(err); ok {
		return st.Message()
	}
	return err.Error()
}
