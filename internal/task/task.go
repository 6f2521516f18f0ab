// Package task defines what the witness orders a host to do during a reclone or a major upgrade, and what the host
// reports back. An order is repeated in every response for as long as it applies, so it survives the loss of a leader
// or an agent. It names no path and no command.
package task

// Kind is a host's part in one step. The values are those of TaskKind in the agents' API.
type Kind int

// The kinds of task. Expose and Wait have no result.
const (
	None    Kind = iota
	Expose       // the primary exposes the pair, releases commits, and does not arm
	Reclone      // a standby replaces its data, at most once for each procedure
	Check        // the host checks an upgrade
	Prepare      // the host checks an upgrade, and prepares what needs no downtime
	Convert      // the primary stops, converts its data, and stays stopped
	Commit       // the primary gives up the old version, and opens the new one
	Revert       // the primary undoes the conversion, and opens the old version
	Wait         // a standby leaves its database as it is
	Follow       // a standby replaces its data with that of the upgraded primary
)

// Order assigns a task.
type Order struct {
	Kind      Kind
	Procedure string // empty for a task that outlasts its procedure
	Version   uint32 // the major version of an upgrade
}

// KeepsExposed reports whether the primary that has this order must not rely on its mirror.
func (o Order) KeepsExposed() bool {
	return o.Kind == Expose || o.Kind == Convert || o.Kind == Commit || o.Kind == Revert
}

// Result reports a task that has ended. It is zero until then.
type Result struct {
	Order Order
	Err   string // empty: it succeeded
}
