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

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

const (
	// patience is how long the witness is watched after the last request. Streaming all pairs every second loads
	// the witness and the network.
	patience = 10 * time.Second
	// dead is how long a node may send nothing before another is tried. It is generous, because reopening the
	// stream would slow a busy node further.
	dead = 2 * quiet
	// pause is the delay before the stream is reopened.
	pause = 500 * time.Millisecond
	// ask is how often the witness's status is polled.
	ask = 2 * time.Second
	// answer limits an API call for a page.
	answer = 2 * time.Second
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
		case <-c.woken:
			if !c.left() {
				c.whileLookedAt(ctx)
			}
		}
	}
}

// left reports whether there was no request for idleTimeout.
func (c *Console) left() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return now().Sub(c.looked) > patience
}

func (c *Console) whileLookedAt(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.recent().asked {
		c.findLiveNode(ctx)
	}
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { repeat(ctx, pause, c.followPairs) })
	parts.Go(func() { repeat(ctx, ask, c.askStatus) })
	parts.Go(func() { repeat(ctx, time.Minute, c.askBackup) })
	parts.Go(func() {
		repeat(ctx, pause, func(ctx context.Context) {
			if p := c.recent(); p.asOf != nil {
				c.readIncidents(ctx, p)
			}
		})
	})
	for sleep(ctx, time.Second) {
		if c.left() {
			cancel()
		}
	}
}

// findLiveNode makes the client drop connections to nodes that were switched off during an idle time. Such a connection
// looks ready, and the stream of pairs would wait on it for several seconds.
func (c *Console) findLiveNode(ctx context.Context) {
	for range maxProbes {
		if _, err := c.status(ctx, true, probeTimeout); err == nil {
			return
		}
	}
}

func repeat(ctx context.Context, every time.Duration, do func(context.Context)) {
	for do(ctx); sleep(ctx, every); {
		do(ctx)
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

var errQuiet = errors.New("the witness stopped responding")

// followPairs receives all pairs and their changes until the stream ends.
func (c *Console) followPairs(ctx context.Context) {
	attempt, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := c.admin().WatchPairs(attempt, &witnessv1.WatchPairsRequest{})
	silence := time.AfterFunc(dead, func() { cancel(errQuiet) })
	defer silence.Stop()
	known := map[string]*entry{}
	if last := c.recent(); now().Sub(last.came) <= patience { // after a longer gap a state may have ended and come again
		for _, e := range last.pairs {
			known[e.GetId()] = e
		}
	}
	there := map[string]*entry{}
	for err == nil {
		var m *witnessv1.WatchPairsResponse
		if m, err = stream.Recv(); err != nil {
			break
		}
		silence.Reset(dead)
		if m.GetReset_() {
			clear(there)
		}
		view.Date(m.GetPairs(), m.GetAsOf())
		for _, p := range m.GetPairs() {
			there[p.GetId()] = newEntry(p, known[p.GetId()])
		}
		for _, id := range m.GetRemoved() {
			delete(there, id)
		}
		if !m.GetComplete() {
			continue
		}
		known = maps.Clone(there)
		all := slices.SortedFunc(maps.Values(there), func(a, b *entry) int {
			return strings.Compare(a.GetName(), b.GetName())
		})
		c.publish(func(p *picture) { p.pairs, p.asOf, p.came, p.trying = all, m.GetAsOf(), now(), "" })
	}
	if errors.Is(context.Cause(attempt), errQuiet) {
		err = errQuiet
	}
	if ctx.Err() == nil {
		c.publish(func(p *picture) { p.trying = why(err) })
	}
}

// recent returns the latest snapshot without counting as activity.
func (c *Console) recent() *picture {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.picture
}

// askStatus updates the witness's status. A node without a leader responds slowly, because it waits for an
// election and then for the nodes that are down. Meanwhile its local view replaces the outdated status.
func (c *Console) askStatus(ctx context.Context) {
	set := func(s *witnessv1.GetStatusResponse, alone bool) {
		if ctx.Err() == nil { // a request that the console canceled is not a failure of the witness
			c.publish(func(p *picture) { p.status, p.alone, p.statusCame, p.asked = s, alone, now(), true })
		}
	}
	answered := make(chan *witnessv1.GetStatusResponse)
	go func() {
		s, _ := c.status(ctx, false, leaderlessTimeout)
		answered <- s
	}()
	var s *witnessv1.GetStatusResponse
	select {
	case s = <-answered:
	case <-time.After(answer / 2):
		own, _ := c.status(ctx, true, answer)
		if own != nil && own.GetLeader() == "" && c.needsOwnView() {
			set(own, true)
		}
		if s = <-answered; s == nil {
			own, _ = c.status(ctx, true, answer)
			set(own, true)
			return
		}
	}
	set(s, false)
	if s != nil && s.GetLeader() == "" && c.recent().current() {
		c.preferNodeWithLeader(ctx)
	}
}

// preferNodeWithLeader sends a request that needs the leader, which moves the client on to a node that has one. The
// client stays with a node that answers, and a node that was removed or cut off still answers requests for the status.
func (c *Console) preferNodeWithLeader(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, leaderlessTimeout)
	defer cancel()
	_, _ = c.admin().ListEvents(ctx, &witnessv1.ListEventsRequest{Limit: 1}) // only the choice of node matters
}

// needsOwnView reports whether a leaderless node's local view is more informative than the cached status.
func (c *Console) needsOwnView() bool {
	s := c.recent().status
	return s == nil || s.GetLeader() != ""
}

// status returns the witness's status or, with local, the responding node's own view.
func (c *Console) status(ctx context.Context, local bool, timeout time.Duration) (*witnessv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return witnessv1.NewWitnessServiceClient(c.options.Witness).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: local})
}

// askBackup finds the latest snapshot download in the audit log.
func (c *Console) askBackup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, answer)
	defer cancel()
	a, err := c.admin().ListEvents(ctx, &witnessv1.ListEventsRequest{Lasting: true, Limit: 1000, Stale: true})
	if err != nil {
		return
	}
	for _, e := range slices.Backward(a.GetEvents()) {
		if e.GetCall() == "Snapshot" && e.GetKind() == "CHANGE" {
			c.publish(func(p *picture) { p.backup = e })
			return
		}
	}
}

// why formats an error for display.
func why(err error) string {
	if errors.Is(err, io.EOF) {
		return "the witness closed the stream"
	}
	if st, ok := status.FromError(err); ok {
		return st.Message()
	}
	return err.Error()
}
