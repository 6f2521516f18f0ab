package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// drawResult is the outcome of one combination. Times are in milliseconds.
type drawResult struct {
	Seed   uint64    `json:"seed,omitempty"` // 0: the combination was named
	States string    `json:"states"`
	At     time.Time `json:"at"`
	// Ready is set if the pair reported ready to fail over. Otherwise Words holds its reasons.
	Ready bool   `json:"ready"`
	Words string `json:"words,omitempty"`
	// Stated is the mirror's own takeover estimate. Served is the time from the loss of the primary's host to the
	// mirror's first commit.
	Stated int64 `json:"stated_ms"`
	Served int64 `json:"served_ms"`
	Rows   int   `json:"rows"` // that were acknowledged
	// Broken lists violations, or why the draw was inconclusive.
	Broken []string `json:"broken,omitempty"`
}

func (d *drawResult) addFailure(format string, args ...any) {
	d.Broken = append(d.Broken, fmt.Sprintf(format, args...))
}

// drawAll tries many combinations, each on a pair of its own, several pairs at a time under one witness.
func (m *matrix) drawAll(ctx context.Context, draws []drawResult) error {
	m.close()
	f, err := fleet.Start(ctx, fleet.Options{
		Engine: "postgres", Log: m.out, Keep: m.options.keep, Namespaces: true, Programs: m.options.programs,
	})
	if err != nil {
		return err
	}
	defer f.Close()
	todo := make(chan drawResult)
	var all sync.WaitGroup
	var mu sync.Mutex
	first, began := len(m.results.Drawn), time.Now()
	for range m.options.together {
		all.Go(func() {
			for d := range todo {
				if m.drawOne(ctx, f, &d); ctx.Err() != nil {
					continue // interrupted: no result
				}
				mu.Lock()
				m.results.Drawn = append(m.results.Drawn, d)
				m.printDraw(d, len(m.results.Drawn))
				if m.options.json != "" {
					err = m.results.write(m.options.json)
				}
				mu.Unlock()
			}
		})
	}
	for _, d := range draws {
		if ctx.Err() == nil {
			todo <- d
		}
	}
	close(todo)
	all.Wait()
	m.printf("%s; %v", summarizeDraws(m.results.Drawn[first:]), time.Since(began).Round(time.Second))
	return errors.Join(ctx.Err(), err)
}

// printDraw prints one draw.
func (m *matrix) printDraw(d drawResult, number int) {
	how := fmt.Sprintf("served after %d ms, %d ms stated, %d rows", d.Served, d.Stated, d.Rows)
	if !d.Ready {
		how = "not ready: " + d.Words
	}
	m.printf("draw %3d/%d  %s  %s", number, m.options.draws+len(m.options.states), d.States, how)
	for _, b := range d.Broken {
		m.printf("    BROKEN: %s\n    again: go run ./test/matrix -rows none -states %s", b, d.States)
	}
}

// summarizeDraws counts the outcomes.
func summarizeDraws(list []drawResult) string {
	ready, notReady := 0, 0
	for _, d := range list {
		switch {
		case len(d.Broken) > 0:
		case d.Ready:
			ready++
		default:
			notReady++
		}
	}
	return fmt.Sprintf("\"armed\" was accurate for %d of %d combinations: %d failed over, %d reported in advance why "+
		"they could not", ready+notReady, len(list), ready, notReady)
}

// drawOne creates a pair, applies its states and kills its primary.
func (m *matrix) drawOne(ctx context.Context, f *fleet.Fleet, res *drawResult) {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Minute)
	defer cancel()
	res.At = time.Now().UTC().Truncate(time.Second)
	states, err := parseCombination(res.States, allStates())
	if err != nil {
		res.addFailure("%v", err)
		return
	}
	pair, err := f.AddPair(ctx, fmt.Sprintf("d%d", m.pairs.Add(1)), states.buildSetup())
	d := &draw{fleet: f, pair: pair, states: states, promotion: m.options.promotion}
	if err == nil {
		err = d.run(ctx, res)
	}
	if err != nil {
		res.addFailure("inconclusive: %v", err)
	}
	for _, undo := range d.undo {
		undo()
	}
	if pair == nil {
		return
	}
	if len(res.Broken) > 0 && m.options.logs != "" {
		err = f.SaveLogs(filepath.Join(m.options.logs, states.String()), pair)
	}
	if err = errors.Join(err, f.Retire(pair)); err != nil {
		m.printf("%s: %v", pair.Name, err)
	}
}
