package sqlserver

import (
	"maps"
	"slices"
)

// maxSamples is the length of the history. At one poll per 200 ms, it shows the progress of a mirror that lags up
// to 12 s.
const maxSamples = 64

// Vector holds one LSN per database.
type Vector map[string]LSN

// Covers reports whether v has the same databases as other and is behind in none. An unknown LSN covers nothing,
// not even another unknown LSN.
func (v Vector) Covers(other Vector) bool {
	if len(v) != len(other) {
		return false
	}
	for name, lsn := range other {
		own, ok := v[name]
		if !ok || own.IsZero() || own.Compare(lsn) < 0 {
			return false
		}
	}
	return true
}

// sum reduces the vector to one number, which decreases only if an LSN does.
func (v Vector) sum() uint64 {
	var total uint64
	for _, lsn := range v {
		total += lsn.blockNumber()
	}
	return total
}

// PositionHistory maps LSN vectors to scalar positions. A pair's databases fail over together but have separate
// transaction logs, so a position stands for one poll of every database's end of log. It keeps the recent
// samples and gives each distinct one a higher number. The mirror has reached a position when it has reached every
// LSN of that sample.
//
// The zero value is ready to use. It is not safe for concurrent use.
type PositionHistory struct {
	samples []sample
}

type sample struct {
	vector Vector
	number uint64
}

// At records this host's end-of-log LSNs and returns their position.
func (l *PositionHistory) At(vector Vector) uint64 {
	if len(l.samples) > 0 {
		last := l.samples[len(l.samples)-1]
		if maps.Equal(last.vector, vector) {
			return last.number
		}
		if !vector.Covers(last.vector) {
			l.Forget() // the history or the databases changed, so earlier samples are not comparable
		}
	}
	number := vector.sum()
	if len(l.samples) > 0 {
		// LSNs that differ only in the slot have the same sum. The mirror must not appear to have both samples when
		// it has only the earlier one.
		number = max(number, l.samples[len(l.samples)-1].number+1)
	}
	if len(l.samples) == maxSamples {
		l.samples = slices.Delete(l.samples, 0, 1)
	}
	l.samples = append(l.samples, sample{maps.Clone(vector), number})
	return number
}

// Reached returns the position of the newest sample that the mirror's vector covers, or 0 if it covers none.
func (l *PositionHistory) Reached(vector Vector) uint64 {
	for _, polled := range slices.Backward(l.samples) {
		if vector.Covers(polled.vector) {
			return polled.number
		}
	}
	return 0
}

// Forget drops all samples. The transaction logs may have forked after a role switch or restart.
func (l *PositionHistory) Forget() { l.samples = nil }

// Number returns a position without recording it, for a host that has no mirror to compare with.
func (v Vector) Number() uint64 { return v.sum() }
