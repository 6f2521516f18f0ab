package convert

import (
	"slices"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// FromCopies returns the ranking of a pair's copies.
func FromCopies(l leader.PairSnapshot) (copies []*witnessv1.CopyState) {
	for _, c := range pair.RankCopies(l.Record, l.Watch, l.Now) {
		copies = append(copies, fromCopy(c))
	}
	return copies
}

func fromCopy(c pair.Copy) *witnessv1.CopyState {
	return &witnessv1.CopyState{
		Host: string(c.Host), Promotable: c.Promotable, Complete: c.Complete, Exact: c.Exact, Receiving: c.Receiving,
		Behind: string(c.Behind), Diverged: string(c.Diverged), Lacks: c.Lacks, Uncertain: string(c.Uncertain),
		ReplicatedAgo: optionalDuration(c.ReplicatedAgo), Unreplicated: c.Unreplicated,
	}
}

// addCopies adds the ranking to a pair that may need a forced promotion. Listings of healthy pairs are spared its cost.
func addCopies(m *witnessv1.Pair, l leader.PairSnapshot) {
	keepsCommits := func(c pair.Replica) bool {
		report, _, _ := l.Watch.SeenOf(l.Record, c.Host, l.Now)
		return report.KeepsCommits
	}
	if !m.GetFailoverReady() || slices.ContainsFunc(l.Record.Replicas.All(), keepsCommits) {
		m.Copies = FromCopies(l)
	}
}
