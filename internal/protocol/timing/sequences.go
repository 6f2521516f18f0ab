package timing

import "slices"

// maxStarts bounds the runs of one agent that are remembered. A snapshot is often reverted only after several restarts.
const maxStarts = 16

// Sequences remembers the highest heartbeat sequence received from the latest runs of one host's agent (rule R31). The
// receiver cannot tell a delayed heartbeat from one of a reverted machine, so it only returns the number to the sender.
// The zero value is ready to use.
type Sequences struct{ starts []startSequence } // oldest first

type startSequence struct {
	start   string
	highest uint64
}

// Record notes a heartbeat. It returns the highest sequence of that run if it is above this one, and otherwise 0.
func (s *Sequences) Record(start string, sequence uint64) (higher uint64) {
	i := slices.IndexFunc(s.starts, func(known startSequence) bool { return known.start == start })
	switch {
	case i < 0:
		s.starts = append(s.starts[max(0, len(s.starts)-maxStarts+1):], startSequence{start, sequence})
	case s.starts[i].highest > sequence:
		return s.starts[i].highest
	default:
		s.starts[i].highest = sequence
	}
	return 0
}

// ProvesRevert reports whether a receiver has a heartbeat that this run, by its own memory, has yet to send. No delay,
// reordering, clock step or pause can cause that.
func ProvesRevert(received, lastSent uint64) bool { return received > lastSent }
