package engine

import "context"

// Retirer is an engine whose mirror receives no more changes once it has left its pair, and would answer clients with
// ever older rows.
type Retirer interface {
	// Retire stops the instance if it runs as a copy that the agent has managed, and reports whether it did. It leaves
	// a primary alone, and changes no data. If peer has an address, it also frees what the former primary still keeps
	// for this mirror. It may be called beside any other call, and waits for its turn.
	Retire(ctx context.Context, peer Peer) (stopped bool, err error)
}

// UnitOverrider is an engine whose packages bring systemd units that do not control a server which the agent runs.
type UnitOverrider interface {
	// OverrideUnits makes these units work or refuse while the instance is paired, and restores them when it is not.
	// It may be called beside any other call.
	OverrideUnits(ctx context.Context, paired bool) error
}
