package certificate

import (
	"context"
	"errors"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// nodeCheckInterval keeps a CA file that is wrong on every host from flooding the nodes with handshakes.
	nodeCheckInterval = 30 * time.Second
	nodeCheckTimeout  = 3 * time.Second
)

// recheckNodes shows the keeper the nodes' current certificates while it refuses a CA file for lack of their CA. The
// agent's sessions may be older than the nodes' renewal, and would hold up the last step of a CA rotation forever.
func (o *Own) recheckNodes(ctx context.Context) {
	for wait := reloadInterval; clock.Sleep(ctx, wait) == nil; {
		wait = reloadInterval
		if errors.Is(o.Identity.Unusable(), identity.ErrNodesUntrusted) {
			for _, address := range o.Nodes() {
				o.probeNode(ctx, address)
			}
			wait = nodeCheckInterval
		}
	}
}

// probeNode ignores failures: the CA file then stays refused, which is reported.
func (o *Own) probeNode(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, nodeCheckTimeout)
	defer cancel()
	raw, err := o.Dial(ctx, address)
	if err != nil {
		return
	}
	if c, _, err := o.Identity.Dialer(identity.Only(identity.Node)).ClientHandshake(ctx, address, raw); err == nil {
		_ = c.Close()
	}
}
