package witnessd

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/internal/console/samples"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

const (
	// sampleCheckInterval is how often a node checks whether it lacks a round. It also paces a node that catches up.
	sampleCheckInterval = time.Second
	// firstSampleDelay, plus the report interval, lets hosts report to a new leader. Until then their pairs look down.
	firstSampleDelay = 2 * time.Second
)

// keepSamples maintains the history for the console's charts until ctx ends. The leader takes the samples and the
// followers copy them, so that the history survives the loss of the leader's machine, when it is needed most.
func (n *Node) keepSamples(ctx context.Context) {
	var lastTerm rpc.Term
	termSeenAt := clock.Now()
	for clock.Sleep(ctx, sampleCheckInterval) == nil {
		term, _ := n.currentTerm()
		if term != lastTerm {
			lastTerm = term
			termSeenAt = clock.Now()
		}
		update := n.rpc.TakeSamples
		if term == nil {
			update = n.rpc.CopySamples
		} else if clock.Since(termSeenAt) < firstSampleDelay+n.rpc.ReportInterval() {
			continue
		}
		attempt, cancel := context.WithTimeout(ctx, samples.Interval/2)
		_ = update(attempt) // fails during an election; the charts show the gap
		cancel()
	}
}
