package protocol

import "slices"

// ProblemClock is the code of a wall clock that disagrees with the other nodes. Clients must not rely on that node's
// time.
const ProblemClock = "clock"

// HasWrongClock reports whether a node's problems, as the API reports them, include its clock.
func HasWrongClock[P interface{ GetCode() string }](problems []P) bool {
	return slices.ContainsFunc(problems, func(p P) bool { return p.GetCode() == ProblemClock })
}
