// Package settingscheck defines the dry run of a change of shared settings, which the witness asks of a pair's hosts.
//
// The leader repeats an [Order] in its answers until the host's heartbeat has the [Result]. Neither is stored. An order
// travels apart from the real settings, so an agent of an earlier release ignores it and cannot apply it.
package settingscheck

import "context"

// Setting is a database setting, in its engine's syntax.
type Setting struct{ Name, Value string }

// Order is the whole configuration that a pair would have. It is never changed in place.
type Order struct {
	ID       uint64 // never zero
	Settings []Setting
	Rules    []string
}

// Result is a host's response to an order. It is never changed in place.
type Result struct {
	ID        uint64   // of the order; zero if the host has not responded
	Refused   []string // one message for each item that the host would reject
	Unchecked []string // what could not be checked, and why
}

// Accepted reports whether the host has checked everything and found no fault.
func (r Result) Accepted() bool { return r.ID != 0 && len(r.Refused)+len(r.Unchecked) == 0 }

// Checker is implemented by an engine.Sharing that supports dry runs.
type Checker interface {
	// Check predicts what Apply would refuse, and changes neither a file nor the running server. The caller sets the
	// result's ID. An error means that nothing is known.
	Check(ctx context.Context, order Order) (Result, error)
}
