package engine

import (
	"context"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Setting is a database setting, in its engine's syntax.
type Setting struct{ Name, Value string }

// Shared is the configuration that an operator set for both hosts of a pair.
type Shared struct {
	// Pair is the pair's ID. Settings left by a removed pair count as the administrator's own.
	Pair string
	// Revision changes with every edit or reload request.
	Revision uint64
	Settings []Setting
	Logins   []string // access rules in the engine's syntax, such as pg_hba.conf lines
}

// SharedState is the result of applying a Shared configuration.
type SharedState struct {
	// Revision is the revision that was applied or rejected, or 0 if none was since the agent started. The agent sets it.
	Revision       uint64
	Refused        []string // one message per rejected entry; if any, nothing of this revision is applied
	WithoutEffect  []string // one message per entry that is written but overridden
	RestartPending []string // settings that need a restart, however they were changed
}

// Sharer is an engine that supports Shared configuration.
type Sharer interface {
	Sharing() Sharing
}

// Sharing applies Shared configuration. One goroutine uses it, concurrently with the engine's other calls.
type Sharing interface {
	// Apply writes want to the instance's configuration and reloads it. If want is nil, it only reports the state. It
	// is idempotent. An error means that the state is unknown because the instance is stopped or unresponsive.
	//
	// Shared settings must not give an operator control of the host, so Apply rejects settings that run programs,
	// load code, name files or are managed by the agent.
	Apply(ctx context.Context, want *Shared) (SharedState, error)
	Close()
}

// SettingsChecker is implemented by a [Sharing] that supports dry runs.
type SettingsChecker interface {
	// Check predicts what Apply would refuse, and changes neither a file nor the running server. The caller sets the
	// result's ID. An error means that nothing is known.
	Check(ctx context.Context, order protocol.SettingsOrder) (protocol.SettingsResult, error)
}
