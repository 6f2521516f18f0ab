package protocol

// This file defines what the witness orders a host to do during a reclone or a major upgrade, and what the host
// reports back. An order is repeated in every response for as long as it applies, so it survives the loss of a leader
// or an agent. It names no path and no command.

// TaskKind is a host's part in one step. The values are those of TaskKind in the agents' API.
type TaskKind int

// The kinds of task. Expose and Wait have no result.
const (
	TaskNone    TaskKind = iota
	TaskExpose           // the primary exposes the pair, releases commits, and does not arm
	TaskReclone          // a standby replaces its data, at most once for each procedure
	TaskCheck            // the host checks an upgrade
	TaskPrepare          // the host checks an upgrade, and prepares what needs no downtime
	TaskConvert          // the primary stops, converts its data, and stays stopped
	TaskCommit           // the primary gives up the old version, and opens the new one
	TaskRevert           // the primary undoes the conversion, and opens the old version
	TaskWait             // a standby leaves its database as it is
	TaskFollow           // a standby replaces its data with that of the upgraded primary
)

// TaskOrder assigns a task.
type TaskOrder struct {
	Kind      TaskKind
	Procedure string // empty for a task that outlasts its procedure
	Version   uint32 // the major version of an upgrade
}

// KeepsExposed reports whether the primary that has this order must not rely on its mirror.
func (o TaskOrder) KeepsExposed() bool {
	return o.Kind == TaskExpose || o.Kind == TaskConvert || o.Kind == TaskCommit || o.Kind == TaskRevert
}

// TaskResult reports a task that has ended. It is zero until then.
type TaskResult struct {
	Order TaskOrder
	Err   string // empty: it succeeded
}
