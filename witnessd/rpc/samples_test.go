package rpc

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/console/samples"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fleetTerm is a term with a fixed list of pairs.
type fleetTerm struct {
	*quickTerm
	pairs []leader.PairSnapshot
}

func (f *fleetTerm) ReadPairs(context.Context, string) ([]leader.PairSnapshot, error) {
	return slices.Clone(f.pairs), nil // the leader copies them too
}

// BenchmarkTakeSamples measures one round of 5,000 pairs.
func BenchmarkTakeSamples(b *testing.B) {
	term := &fleetTerm{quickTerm: &quickTerm{ledger: ledger.New()}}
	term.seedPairs(b)
	record := must(term.findPair("sales"))
	term.watches = map[pair.ID]pair.Watch{}
	for _, m := range record.Members {
		primary := m.Host == record.Primary
		term.stepPair(record, &pair.ReportReceived{Receipt: quickNow, Report: pair.Report{
			Host: m.Host, Epoch: record.Epoch, Serving: primary,
			Engine: pair.Engine{Following: !primary, Promotable: !primary, Position: 1},
		}})
	}
	snapshot := term.snapshotPair(record)
	for i := range 5000 {
		snapshot.Record.ID = pair.ID(fmt.Sprint(i))
		term.pairs = append(term.pairs, snapshot)
	}
	var now int64
	o := term.serverOptions()
	o.Leading, o.Wall = func() (Term, <-chan struct{}) { return term, nil }, func() int64 { return now }
	s := New(o)
	for b.Loop() {
		now += samples.Count * samples.Interval.Milliseconds()
		if err := s.TakeSamples(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
