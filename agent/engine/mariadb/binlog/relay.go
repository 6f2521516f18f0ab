package binlog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Relay describes the unapplied part of a relay log.
type Relay struct {
	Files   []string
	Pending []Transaction
	History History // of all transactions in the files, applied or not
	// Runs are the pending transactions, split wherever something lies between two of them that must not be applied:
	// an applied transaction of another domain, or a fragment.
	Runs [][]Transaction

	split   []GTID   // of the standalone statements, complete or not, whose GTID event ends a file
	skipped Position // the last transactions in the files that are not pending
}

// Executed returns applied without the statements that only seem to be applied. If the log rotates between the GTID
// event of DDL and its query, a serial applier records the GTID first. logged, the end of the binlog, then precedes it.
func (l Relay) Executed(applied, logged Position) Position {
	executed := maps.Clone(applied)
	for _, g := range l.split {
		switch last, found := logged[g.Domain]; {
		case applied[g.Domain] != g || last.Sequence+1 != g.Sequence:
		case found:
			executed[g.Domain] = last
		default:
			delete(executed, g.Domain)
		}
	}
	return executed
}

// MayBeUnexecuted reports whether Executed could differ from applied, without reading the relay log.
func MayBeUnexecuted(applied, logged Position) bool {
	all := Relay{split: slices.Collect(maps.Values(applied))}
	return !all.Executed(applied, logged).Covers(applied)
}

// CheckExecuted replaces Executed if the logs may have lost their ends. After a serial applier, the last
// transaction of each domain needs proof: the binlog has it, or the relay log reaches back to it and shows no
// split. A lost end cannot hide a split, because the server syncs each file that it closes.
func (l Relay) CheckExecuted(applied, logged Position, serial bool) error {
	for domain, g := range applied {
		_, reachesBack := l.skipped[domain]
		maySplit := slices.Contains(l.split, g) || (serial && !reachesBack)
		if maySplit && logged[domain].Sequence < g.Sequence {
			return fmt.Errorf("transaction %v is recorded as applied, but may not have run", g)
		}
	}
	return nil
}

// Has reports whether g is pending.
func (l Relay) Has(g GTID) bool {
	return slices.ContainsFunc(l.Pending, func(t Transaction) bool { return t.GTID == g })
}

// CheckSkippable fails if the tables provably lack a pending transaction up to logged, the end of the binlog.
func (l Relay) CheckSkippable(logged Position) error {
	for _, t := range l.Pending {
		if t.atomic && t.Sequence <= logged[t.Domain].Sequence {
			return fmt.Errorf("the binlog has %v, but the tables do not, as after the restore of only one disk", t.GTID)
		}
	}
	return nil
}

// ErrOutOfOrder means that the position does not tell which transactions of a relay log are applied. That happens when
// a binlog is replayed into the primary with its old GTIDs.
var ErrOutOfOrder = errors.New("the primary has sent transactions with GTIDs out of order")

// orderCheck proves that the transactions which ReadRelay steps over are applied. A low sequence number is proof only
// if the numbers rise throughout the log, and lead to the applied position.
type orderCheck struct {
	last    Position // the highest so far, also in the lists of earlier GTIDs
	skipped Position // the last that were stepped over
	err     error
}

func (c *orderCheck) add(g GTID, skipped bool) {
	if last := c.last[g.Domain]; g.Sequence <= last.Sequence && c.err == nil {
		c.err = fmt.Errorf("%w: %v follows %v in the relay log", ErrOutOfOrder, g, last)
	}
	c.last.Advance(g)
	if skipped {
		c.skipped.Advance(g)
	}
}

// result returns the first violation. split is as in Relay: such a GTID may be applied before its statement arrives.
func (c *orderCheck) result(applied Position, split []GTID) error {
	for domain, g := range c.skipped {
		if at := applied[domain]; g.Sequence != at.Sequence && !slices.Contains(split, at) {
			return cmp.Or(c.err, fmt.Errorf("%w: the relay log has %v, but not the applied %v", ErrOutOfOrder, g, at))
		}
	}
	return c.err
}

// ReadRelay finds the transactions after applied in the relay log files. It fails if there is a gap, and otherwise with
// ErrOutOfOrder unless all other transactions are proved to be applied.
func ReadRelay(paths []string, applied Position) (Relay, error) {
	l := Relay{Files: paths, History: History{}}
	order := orderCheck{last: Position{}, skipped: Position{}}
	var gap error
	var starts []int
	seen := map[uint32]bool{}
	contiguous := false
	lost := false
	// The primary begins each of its files with a list of all earlier GTIDs, which are applied or pending by then.
	reached := maps.Clone(applied)
	s := logScanner{begin: func(earlier History) {
		if before := earlier.End(); !reached.Covers(before) {
			gap = fmt.Errorf("the mirror has received transactions up to %v, but has only those up to %v", before, reached)
		}
		for _, g := range earlier.End() {
			order.last.Advance(g)
		}
	}, each: func(t Transaction) {
		// Only in a single domain do the numbers prove that a hole held nothing unapplied.
		continues := t.Sequence <= reached[t.Domain].Sequence+1
		reached.Advance(t.GTID)
		lost = lost || (t.afterHole && (!continues || len(reached) > 1))
		l.History.add(t.GTID)
		last := applied[t.Domain]
		first := !seen[t.Domain]
		seen[t.Domain] = true
		order.add(t.GTID, t.Sequence <= last.Sequence)
		if t.Sequence <= last.Sequence {
			contiguous = false
			return
		}
		// A server that purges by itself may remove a file while another domain's transaction in it is being applied.
		if first && t.Sequence != last.Sequence+1 {
			gap = fmt.Errorf("the relay log continues with %v, but only transactions up to %v are applied", t.GTID, last)
		}
		if !contiguous || t.afterFragment {
			starts = append(starts, len(l.Pending))
		}
		l.Pending = append(l.Pending, t)
		contiguous = true
	}}
	err := s.scanFiles(paths)
	if lost || s.orphaned {
		gap = s.damage()
	}
	l.split = s.split
	l.skipped = order.skipped
	for i, start := range starts {
		end := len(l.Pending)
		if i+1 < len(starts) {
			end = starts[i+1]
		}
		l.Runs = append(l.Runs, l.Pending[start:end])
	}
	return l, cmp.Or(errors.Join(err, gap), order.result(applied, l.split))
}
