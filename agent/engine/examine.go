package engine

import (
	"context"
	"fmt"
)

// Grade is the severity of a check's result.
type Grade string

// The grades of a check.
const (
	Good Grade = "good"
	Weak Grade = "weak" // warning: works, but with reduced protection
	Bad  Grade = "bad"  // error: the instance cannot work in a pair
)

// Check is one requirement of an engine, and whether an instance meets it.
type Check struct {
	Name   string
	Grade  Grade
	Detail string // what was found
	Do     string // the remedy or a hint, if any
}

// Findings are the checks of one examination, in the order in which they were made.
type Findings []Check

// Good records a passed check.
func (f *Findings) Good(name, format string, args ...any) {
	*f = append(*f, Check{Name: name, Grade: Good, Detail: fmt.Sprintf(format, args...)})
}

// Weak records a warning and its remedy.
func (f *Findings) Weak(name, do, format string, args ...any) {
	*f = append(*f, Check{Name: name, Grade: Weak, Detail: fmt.Sprintf(format, args...), Do: do})
}

// Bad records an error and its remedy.
func (f *Findings) Bad(name, do, format string, args ...any) {
	*f = append(*f, Check{Name: name, Grade: Bad, Detail: fmt.Sprintf(format, args...), Do: do})
}

// Fix is one fix that was applied, or planned in a dry run.
type Fix struct {
	What string // in a few words
	How  string // the statement, or the change of a file
	Err  error  // why it could not be done
}

// Examiner implements an engine's doctor checks. It works in any state of the instance and beside a running agent, and
// never starts, stops or restarts a server.
type Examiner interface {
	// Examine checks every requirement of the engine that can be checked in the instance's present state, also
	// against the partner's instance as far as that is known.
	Examine(ctx context.Context, partner Partner) []Check
	// Mend applies the fixes that need no decision by an administrator. A dry run only returns them. partner is a
	// host:port, or "".
	Mend(ctx context.Context, partner string, dry bool) []Fix
	// Close closes all connections.
	Close()
}
