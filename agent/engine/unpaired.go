package engine

import "context"

// Retirer is an engine whose mirror stops replicating when it leaves its pair, and would serve increasingly stale
// data.
type Retirer interface {
	// Retire stops the instance if it runs as a standby that the agent has managed, and reports whether it did. It
	// never stops a primary or changes data. If peer has an address, it also frees the resources that the former
	// primary retains for this mirror. It may be called during any other call, and then waits for that call.
	Retire(ctx context.Context, peer Peer) (stopped bool, err error)
}

// UnitOverrider is an engine whose packaged systemd units cannot control a server that the agent runs.
type UnitOverrider interface {
	// OverrideUnits makes these units either work or fail explicitly while the instance is paired, and restores
	// them afterwards. It is safe for concurrent use.
	OverrideUnits(ctx context.Context, paired bool) error
}
