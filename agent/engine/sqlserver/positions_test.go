package sqlserver

import (
	"maps"
	"testing"

	"math/rand/v2"
)

func TestPositionHistory(t *testing.T) {
	v := func(a, b uint32) Vector { return Vector{"a": {1, a, 1}, "b": {1, b, 1}} }
	var l PositionHistory
	first := l.At(v(10, 10))
	second := l.At(v(10, 20))
	third := l.At(v(30, 20))
	if !(first < second && second < third) {
		t.Fatalf("the polls have the numbers %d, %d, %d: they must rise", first, second, third)
	}
	if again := l.At(v(30, 20)); again != third {
		t.Errorf("the same sample has position %d the second time, %d the first", again, third)
	}
	for _, c := range []struct {
		mirror Vector
		want   uint64
		what   string
	}{
		{v(9, 99), 0, "behind every sample in one database"},
		{v(10, 10), first, "exactly the first"},
		{v(29, 20), second, "between the second and the third"},
		{v(30, 20), third, "everything"},
		{v(99, 99), third, "ahead"},
		{Vector{"a": {1, 99, 1}}, 0, "a database is missing"},
		{Vector{"a": {1, 99, 1}, "b": {}}, 0, "an LSN is not known"},
		{Vector{"a": {1, 99, 1}, "c": {1, 99, 1}}, 0, "another database"},
	} {
		if got := l.Reached(c.mirror); got != c.want {
			t.Errorf("%s: reached %d, want %d", c.what, got, c.want)
		}
	}
}

// Samples that differ only in the slot need different positions, or the mirror would appear to have the later one.
func TestPositionHistorySlot(t *testing.T) {
	var l PositionHistory
	early, late := Vector{"a": {1, 5, 1}}, Vector{"a": {1, 5, 9}}
	first, second := l.At(early), l.At(late)
	if got := l.Reached(early); got != first || first == second {
		t.Errorf("the mirror has the first poll (%d) and is reported to have %d; the second is %d", first, got, second)
	}
}

// An LSN that moves backwards means a new history, which invalidates earlier samples.
func TestPositionHistoryReset(t *testing.T) {
	var l PositionHistory
	l.At(Vector{"a": {5, 1, 1}})
	now := l.At(Vector{"a": {4, 1, 1}})
	if got := l.Reached(Vector{"a": {5, 1, 1}}); got != now {
		t.Errorf("reached %d, want %d: only the last poll counts", got, now)
	}
	l.At(Vector{"a": {5, 1, 1}, "b": {1, 1, 1}})
	l.At(Vector{"a": {4, 1, 1}, "b": {9, 1, 1}})
	if got := l.Reached(Vector{"a": {5, 1, 1}, "b": {1, 1, 1}}); got != 0 {
		t.Errorf("reached %d, of another history", got)
	}
	if (Vector{"a": {}}).Covers(Vector{"a": {}}) {
		t.Error("two unknown LSNs compare as equal")
	}
	l.Forget()
	if got := l.Reached(Vector{"a": {9, 9, 9}}); got != 0 {
		t.Errorf("reached %d without samples", got)
	}
}

// The mirror never reaches the position of a sample that it does not fully cover.
func TestPositionHistoryIsSafe(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		var l PositionHistory
		vectors := map[uint64]Vector{}
		primary := Vector{"a": {1, 1, 1}, "b": {1, 1, 1}, "c": {1, 1, 1}}
		mirror := Vector{"a": {1, 1, 1}, "b": {1, 1, 1}, "c": {1, 1, 1}}
		for range 300 {
			for name := range primary {
				lsn := primary[name]
				lsn.Block += random.Uint32N(3)
				lsn.Slot = uint16(random.Uint32N(5))
				if lsn.Compare(primary[name]) > 0 {
					primary[name] = lsn
				}
				if random.IntN(2) == 0 {
					mirror[name] = primary[name]
				}
			}
			polled := Vector{}
			maps.Copy(polled, primary)
			number := l.At(polled)
			if old, ok := vectors[number]; ok && !old.Covers(polled) {
				t.Fatalf("two samples have position %d", number)
			}
			vectors[number] = polled
			if reached := l.Reached(mirror); reached != 0 && !mirror.Covers(vectors[reached]) {
				t.Fatalf("the mirror at %v is reported to have sample %d, %v", mirror, reached, vectors[reached])
			}
		}
	}
}
