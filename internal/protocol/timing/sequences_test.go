package timing

import (
	"strconv"
	"testing"
)

func TestSequences(t *testing.T) {
	var s Sequences
	for _, step := range []struct {
		start          string
		sequence, want uint64
	}{{"a", 5, 0}, {"a", 9, 0}, {"a", 9, 0}, {"a", 8, 9}, {"b", 1, 0}, {"a", 6, 9}, {"b", 2, 0}} {
		if got := s.Record(step.start, step.sequence); got != step.want {
			t.Errorf("%+v: got %d", step, got)
		}
	}
	for i := range 100 {
		s.Record(strconv.Itoa(i), 2)
	}
	if got := s.Record(strconv.Itoa(100-maxStarts), 1); got != 2 || len(s.starts) != maxStarts {
		t.Errorf("the oldest of %d runs has sequence %d, want %d runs and 2", len(s.starts), got, maxStarts)
	}
}
