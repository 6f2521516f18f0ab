package engine

import "context"

// Recloner is an optional interface for an engine that can replace a standby's data on request.
type Recloner interface {
	// Reclone is [Engine.Follow], except that it clones even if the instance is streaming or the configuration forbids
	// automatic clones. It stops the instance only after the peer has answered as a primary of the same database, and
	// saves the old data as any clone does. After an error, Follow resumes with whichever data is in place. Every call
	// clones, so the caller must not repeat one that succeeded.
	Reclone(ctx context.Context, peer Peer, progress func(Progress)) error
}
