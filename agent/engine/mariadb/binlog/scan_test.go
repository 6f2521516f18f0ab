package binlog

import "testing"

func TestFlushTracker(t *testing.T) {
	f := flushTracker{all: History{}}
	f.add(Transaction{GTID: GTID{Server: 1, Sequence: 1}, Time: 1 << 31})
	for second := uint32(2); second < 100; second++ {
		f.add(Transaction{GTID: GTID{Server: 1, Sequence: uint64(second)}, Time: second})
		lag := uint64(second) - f.flushed.End()[0].Sequence
		if second > 3*flushDelay && (lag < flushDelay || lag > 2*flushDelay) {
			t.Fatalf("after %d s, the flushed history trails by %d s", second, lag)
		}
	}
}
