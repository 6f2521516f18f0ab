package operations

import (
	"errors"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

func TestExamination(t *testing.T) {
	type attempt struct {
		ownData          bool
		saving, diverged *engine.Divergence
		err              error
	}
	uncounted, waiting := &engine.Divergence{Commits: -1}, &engine.Divergence{Commits: 3, Unacknowledged: true}
	failed := errors.New("failed")
	for name, tt := range map[string]struct {
		attempts []attempt
		want     lineage.Examination
	}{
		"no divergence":           {[]attempt{{ownData: true}}, lineage.Examination{Epoch: 2}},
		"commits were waiting":    {[]attempt{{true, uncounted, waiting, failed}, {ownData: true}, {}}, lineage.Examination{Epoch: 2, Waiting: 3}},
		"not finished":            {attempts: []attempt{{ownData: true, err: failed}}},
		"commits may be lost":     {attempts: []attempt{{true, nil, &engine.Divergence{Commits: 1}, failed}, {ownData: true}}},
		"failed before the count": {attempts: []attempt{{true, uncounted, nil, failed}, {ownData: true}}},
		"wiped after a failure":   {attempts: []attempt{{ownData: true, err: failed}, {}}},
		"saved without proof":     {attempts: []attempt{{ownData: true, saving: &engine.Divergence{SavedIn: "dir"}}}},
		"cloned into a new disk":  {attempts: []attempt{{err: failed}, {ownData: true}}},
	} {
		var x examiner
		ignore := func(engine.Divergence) {}
		for _, a := range tt.attempts {
			op := operation{epoch: 2, ownData: a.ownData, peer: engine.Peer{OnSaving: ignore, OnDiverged: ignore}}
			err := x.observeRejoin(op, func(peer engine.Peer) error {
				if a.saving != nil {
					peer.OnSaving(*a.saving)
				}
				if a.diverged != nil {
					peer.OnDiverged(*a.diverged)
				}
				return a.err
			})
			if !errors.Is(err, a.err) {
				t.Errorf("%s: error %v, want %v", name, err, a.err)
			}
		}
		if got := x.readResult(); got != tt.want {
			t.Errorf("%s: %+v, want %+v", name, got, tt.want)
		}
	}
}
