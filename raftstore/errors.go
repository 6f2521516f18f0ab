package raftstore

import "errors"

// Sentinel errors, for errors.Is.
var (
	// ErrNotLeader means that this node does not lead, or is handing its leadership over. The entry was
	// not proposed.
	ErrNotLeader = errors.New("this node does not lead")

	// ErrOutcomeUnknown means that the entry was proposed and may or may not be committed, now or later. The
	// caller must check, or retry with an idempotent entry.
	ErrOutcomeUnknown = errors.New("it is not known whether the entry was accepted")

	// ErrTooBusy means that the node could not enqueue the entry in time. The entry was not proposed.
	ErrTooBusy = errors.New("too many proposals are waiting")

	// ErrTooLarge means that sending the entry would delay heartbeats. The entry was not proposed.
	ErrTooLarge = errors.New("the entry is too large")

	// ErrClosed means that the store is closed.
	ErrClosed = errors.New("the replicated log is closed")

	// ErrDamaged means that a file is corrupt. This node must not use it.
	ErrDamaged = errors.New("damaged")

	// ErrOtherNode means that the directory was written by a node of another name, whose votes it holds.
	ErrOtherNode = errors.New("this is another node's data directory")

	// ErrUnknownServer means that the group has no such member.
	ErrUnknownServer = errors.New("no such server in the group")
)
