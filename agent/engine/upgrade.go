package engine

import "context"

// Upgrade describes a major upgrade to the host that checks it.
type Upgrade struct {
	Version uint32 // the new major version; the host finds the binaries itself
	Primary bool   // this instance will be converted; a standby is cloned afterwards
	DryRun  bool   // no conversion follows, so the check must leave nothing behind
}

// Upgrader is an optional interface for an engine that can move its data to another major version.
//
// An upgrade is pending from the first change that ConvertData makes until CommitUpgrade or RevertUpgrade succeeds.
// That state survives a crash, and Observe reports it in State.UpgradePending. While it lasts no client can write, and
// Promote and Follow fail. Every method may be canceled, and may be called again after a crash or a success.
type Upgrader interface {
	// CheckUpgrade returns why the upgrade would fail on this host, and prepares what needs no downtime. It does not
	// disturb the running instance. Unlike the other methods, it runs concurrently with the engine's operations.
	CheckUpgrade(ctx context.Context, u Upgrade) error
	// ConvertData stops the primary cleanly, converts its data, and leaves it stopped.
	ConvertData(ctx context.Context, version uint32) error
	// CommitUpgrade gives up the old version. Afterwards Observe reports another SystemID, and Promote opens the new
	// version. It fails if the data was not converted.
	CommitUpgrade(ctx context.Context, version uint32) error
	// RevertUpgrade undoes a pending upgrade, so that Promote opens the old version. It does nothing if none is pending.
	RevertUpgrade(ctx context.Context) error
	// FollowUpgrade is [Engine.Follow] for a standby whose primary was upgraded: it replaces the data, which is saved,
	// although the peer has another SystemID. It changes nothing unless the peer is a primary of that version.
	FollowUpgrade(ctx context.Context, version uint32, peer Peer, progress func(Progress)) error
}
