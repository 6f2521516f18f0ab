package protocol

// This file describes what a witness node has found wrong with itself or its surroundings. Each part of a
// node reports its own problems, and the status, the console and the metrics show all of them in the same way.

// ProblemKind is a class of problems.
type ProblemKind struct {
	Code string // stable, for alerts and programs
	// Critical is true if acknowledged changes or failovers are already affected.
	Critical bool
	// Unreliable is true if the node may be of no use in the next election, so that it does not count as a spare voter.
	Unreliable bool
}

// NodeProblem is one finding. It lasts as long as its cause.
type NodeProblem struct {
	ProblemKind
	Text   string // follows the node's name: "cannot connect to w2: ..."
	Remedy string // what the operator should do, in the imperative
}

// With returns a problem of this kind.
func (k ProblemKind) With(text, remedy string) NodeProblem {
	return NodeProblem{ProblemKind: k, Text: text, Remedy: remedy}
}
