package engine

import (
	"context"
	"errors"
)

// ErrLoginRefused means that a server is alive and rejected the replication login: a wrong or expired password or
// certificate, or a missing rule.
var ErrLoginRefused = errors.New("the replication login was refused")

// Prober is an engine that can test the partner's database from outside.
type Prober interface {
	// ProbePartner opens a new connection to the partner's database at peer.Address, logs in as a mirror would, and
	// closes the connection. The partner may be primary or mirror. The error wraps [ErrLoginRefused] if only this login
	// is at fault. An error from the agent's catalog of warnings is reported as it is. Any other error means that
	// clients could not be served at that address either. A probe changes no data and may run beside any other call.
	ProbePartner(ctx context.Context, peer Peer) error
}

// PairAware is an engine that must know whether its instance belongs to a pair.
type PairAware interface {
	// SetPaired is called before the first Observe and after every change. While the instance is in no pair, the engine
	// keeps no connection to it open between calls, writes nothing to it and runs no checks in the background. An engine
	// that was never told assumes a pair. It never blocks.
	SetPaired(paired bool)
}
