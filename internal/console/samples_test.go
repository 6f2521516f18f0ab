package console

import (
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/cmd/witnessctl/nodetest"
)

func TestSeries(t *testing.T) {
	var s series
	s.addSample(1000, 4)
	s.addSample(1000, 1) // not the peak
	s.addSample(1002, 0)
	s.addSample(1003, 2)
	for end, want := range map[bucket]string{
		1003: "M116 0.0L116.5 0.0H117M118 100.0L118.5 100.0L119.5 50.0H120",
		1122: "M0 50.0L0.5 50.0H1",
		1123: "",
		9999: "",
		1000: "M119 0.0L119.5 0.0H120", // the clock was set back
		1:    "",
	} {
		if got, _ := tracePaths(new(s.endingAt(end)), 4); got != want {
			t.Errorf("the hour up to bucket %d: got %q, want %q", end, got, want)
		}
	}
}

func TestRecorder(t *testing.T) {
	r := &New(Options{}).samples
	r.addPairs(map[string]*entry{"a": newEntry(nodetest.Pair("a"), nil)}, nodetest.Stale())
	if len(r.pairs) > 0 {
		t.Error("a stale response was sampled")
	}
	e := newEntry(nodetest.Pair("a", nodetest.Replicas, nodetest.Silent("db1", time.Minute)), nil)
	r.addPairs(map[string]*entry{"a": e, "b": e}, nodetest.AsOf())
	if s := r.copySamples("a"); slices.Contains(s.flushLag.known[:], true) || len(s.replicaLag) == 0 {
		t.Error("want samples of the replicas, and none of the unreachable primary")
	}
	e = newEntry(nodetest.Pair("a"), nil)
	e.Cost.At = nodetest.Ago(time.Minute)
	r.addPairs(map[string]*entry{"a": e}, nodetest.AsOf())
	if len(r.pairs) != 1 || len(r.pairs["a"].replicaLag) > 0 {
		t.Error("the samples of a removed pair or replica were kept")
	}
	if got := health(r.pairs["a"].health.values[bucketCount-3]); got != healthDown {
		t.Errorf("a failover between two samples is shown as %v", got)
	}
}
