package datadir

import (
	"errors"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

func TestDecide(t *testing.T) {
	upTo := func(offset uint64) *lineage.History {
		return &lineage.History{Ends: []lineage.Point{{Branch: 1, Offset: offset}}, Exact: true}
	}
	marked := engine.Peer{Keep: upTo(110).Ends}
	for name, tt := range map[string]struct {
		peer     engine.Peer
		evidence Evidence
		want     Verdict
		refused  bool
	}{
		"nothing is proved":          {want: SaveAndWarn},
		"an ordinary failover":       {evidence: Evidence{Unacknowledged: true}, want: Save},
		"after an accepted loss":     {engine.Peer{LossAccepted: true}, Evidence{Unacknowledged: true}, SaveAndWarn, false},
		"no client's commit":         {marked, Evidence{NoUniqueCommits: true}, Delete, false},
		"the primary lacks the mark": {marked, Evidence{Unacknowledged: true}, SaveAndWarn, true},
		"received without a mark":    {engine.Peer{Joined: true}, Evidence{Received: upTo(110).End()}, SaveAndWarn, true},
		"written on the standby":     {engine.Peer{Joined: true}, Evidence{Received: upTo(100).End()}, SaveAndWarn, false},
		"a replica that was ahead":   {engine.Peer{Async: true}, Evidence{Replicated: true}, SaveAndNotify, false},
		"a replica after a loss":     {engine.Peer{Async: true, LossAccepted: true}, Evidence{Replicated: true}, SaveAndWarn, false},
		"a replica that has written": {engine.Peer{Async: true}, Evidence{}, SaveAndWarn, false},
		"a mirror that was ahead":    {evidence: Evidence{Replicated: true}, want: SaveAndWarn},
		"a requested reclone":        {marked, Evidence{Unacknowledged: true, Requested: true}, SaveAndWarn, false},
	} {
		tt.evidence.Own, tt.evidence.Primary = upTo(120), upTo(100)
		if got, err := Decide(tt.peer, tt.evidence); got != tt.want || errors.Is(err, engine.ErrKeepsCommits) != tt.refused {
			t.Errorf("%s: verdict %d, error %v", name, got, err)
		}
	}
}
