package demo

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/demo/kv"
)

var _ engine.Replicator = (*Engine)(nil)

// maxReplicas is the most that a pair can have. demodb has no limit of its own.
const maxReplicas = 8

// SetTopology does nothing, because every demodb keeps its whole log and can therefore feed any other.
func (e *Engine) SetTopology(engine.Topology) {}

// followsPeer reports whether demodb already streams in the way that the peer describes.
func followsPeer(up kv.Upstream, peer engine.Peer) bool {
	return up.Follows && up.Address == peer.Address && up.Receiver == peer.Receiver() && up.Async == peer.Async &&
		up.Delay == peer.Delay
}

// reportSaved reports the commits that the last full copy has saved, once. demodb remembers them until then, because
// a copy may outlast the Follow that began it.
func (e *Engine) reportSaved(ctx context.Context, p *serverRun, peer engine.Peer) error {
	st, err := e.queryStatus(ctx, p)
	if err != nil || st.Saved.Commits == 0 {
		return err
	}
	s := st.Saved
	peer.OnDiverged(engine.Divergence{
		Commits: s.Commits, Bytes: s.Bytes, Span: s.Span, SavedIn: s.Path,
		Unacknowledged: !peer.LossAccepted, // demodb's clients cannot cancel a wait
	})
	return e.sendOrder(ctx, kv.Order{Do: kv.ForgetSaved})
}
