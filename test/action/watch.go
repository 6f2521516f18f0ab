package action

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
)

// sample is a state that the pair had at some time between asked and answered.
type sample struct {
	*witnessv1.Pair
	asked, answered time.Time
}

// findHost returns the last report of a host, and its state as a replica if it is one.
func (s sample) findHost(name string) (*witnessv1.HostState, *witnessv1.ReplicaState) {
	for _, h := range s.GetHosts() {
		if h.GetHost() == name {
			return h, nil
		}
	}
	replica := FindReplica(s.Pair, name)
	return replica.GetHost(), replica
}

// FindReplica returns the replica on a host, or nil.
func FindReplica(p *witnessv1.Pair, host string) *witnessv1.ReplicaState {
	for _, r := range p.GetReplicas() {
		if r.GetReplica().GetMember().GetHost() == host {
			return r
		}
	}
	return nil
}

// watcher polls the witness throughout a run.
type watcher struct {
	stopWatching func()
	hurry        chan struct{} // ends the pause between two polls
	removed      atomic.Bool   // the witness does not know the pair

	mu      sync.Mutex
	samples []sample
}

// maxSampleGap is the timeout of a poll. Nothing is known about a longer time between two samples.
const maxSampleGap = time.Second

func watchPair(ctx context.Context, nodes []*lab.Node) *watcher {
	var polling sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	w := &watcher{hurry: make(chan struct{}, 1), stopWatching: func() { cancel(); polling.Wait() }}
	polling.Go(func() {
		for i := 0; clock.Sleep(ctx, pollInterval/2) == nil; i++ {
			w.pollNode(ctx, nodes[i%len(nodes)])
		}
	})
	return w
}

// pollNode returns when the node fails. It keeps its connection, because a TLS handshake can outlast a step.
func (w *watcher) pollNode(ctx context.Context, n *lab.Node) {
	conn, err := n.Connect()
	if err != nil {
		return
	}
	defer conn.Close()
	for {
		request, cancel := context.WithTimeout(ctx, maxSampleGap)
		asked := time.Now()
		response, err := witnessv1.NewAdminServiceClient(conn).GetPair(request,
			&witnessv1.GetPairRequest{Pair: lab.PairName})
		w.removed.Store(status.Code(err) == codes.NotFound)
		if cancel(); err != nil {
			return
		}
		w.mu.Lock()
		w.samples = append(w.samples, sample{response.GetPair(), asked, time.Now()})
		w.mu.Unlock()
		select {
		case <-w.hurry:
		case <-time.After(pollInterval):
		}
	}
}

func (w *watcher) listSamples() []sample {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.samples
}

func (w *watcher) latest() sample {
	if all := w.listSamples(); len(all) > 0 {
		return all[len(all)-1]
	}
	return sample{}
}

// lastSampleWithOtherPrimary returns the state before a host became the primary, or an empty sample.
func (w *watcher) lastSampleWithOtherPrimary(host string) sample {
	for _, s := range slices.Backward(w.listSamples()) {
		if s.GetPrimary() != host {
			return s
		}
	}
	return sample{}
}

// Seen returns the last state that the witness has reported.
func (w *watcher) Seen() *witnessv1.Pair { return w.latest().Pair }

// heldFor returns for how long a condition has held without a break, up to an instant.
func (w *watcher) heldFor(until time.Time, holds func(*witnessv1.Pair) bool) time.Duration {
	since := until
	for _, s := range slices.Backward(w.listSamples()) {
		if s.answered.After(until) {
			continue
		}
		if since.Sub(s.answered) > maxSampleGap || !holds(s.Pair) {
			break
		}
		since = s.answered
	}
	return until.Sub(since)
}

// formatReasons returns all reported reasons why the pair would not fail over.
func formatReasons(p *witnessv1.Pair) string {
	list := []string{p.GetFailoverBlocked().GetDetail(), p.GetSiteFailoverBlocked().GetDetail()}
	for _, h := range p.GetHosts() {
		engine := h.GetReport().GetEngine()
		for _, text := range without([]string{
			h.GetReport().GetComplaint(), engine.GetNotPromotable(), engine.GetWarning(),
		}, "") {
			list = append(list, h.GetHost()+": "+text)
		}
	}
	for _, r := range p.GetReplicas() {
		list = append(list, r.GetBlocked().GetDetail())
	}
	return strings.Join(without(list, ""), " | ")
}
