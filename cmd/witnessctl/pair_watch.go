package main

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/cmd/witnessctl/internal/rpcerror"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// watchQuiet is how long the pair stream may be idle. The witness refreshes it every second.
const watchQuiet = 3 * time.Second

func (r *run) pairWatch() *cobra.Command {
	q := &witnessv1.WatchPairsRequest{}
	cmd := &cobra.Command{
		Use: "watch [NAME]", Short: "watch one pair or all pairs for changes",
		Long: `Watch one pair or all pairs until interrupted. A terminal is redrawn; otherwise each change of a pair is
printed as a line. With -o json each API message is one line.`,
		Args: oneOrNone, ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.does(func(ctx context.Context, args []string) error {
		if len(args) > 0 {
			q.Pair = args[0]
		}
		nodes, err := r.witness()
		if err != nil {
			return err
		}
		w := &watching{run: r, one: q.GetPair() != "", pairs: map[string]*witnessv1.Pair{},
			lines: map[string]string{}, news: time.Now()}
		defer w.mind(ctx)()
		return client.Watch(ctx, nodes, client.WatchOptions{IdleTimeout: watchQuiet},
			client.Stream[witnessv1.WatchPairsResponse]{
				Open:   adminStream(witnessv1.AdminServiceClient.WatchPairs, q),
				Handle: w.each,
			})
	})
	return cmd
}

// watching holds the state received from a WatchPairs stream.
type watching struct {
	run *run
	one bool

	mu    sync.Mutex
	pairs map[string]*witnessv1.Pair // by id
	asOf  *witnessv1.AsOf
	lines map[string]string // the last printed view.Change, by pair id
	news  time.Time
	told  bool // the stale warning was printed
}

// mind warns when updates stop, until stop is called. An old screen must not be mistaken for the current state.
func (w *watching) mind(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var minder sync.WaitGroup
	minder.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
				w.noNews()
			}
		}
	})
	return func() {
		cancel()
		minder.Wait()
	}
}

func (w *watching) noNews() {
	w.mu.Lock()
	defer w.mu.Unlock()
	silent := time.Since(w.news)
	if silent <= patience {
		return
	}
	switch {
	case w.run.outTerminal && w.run.settings.Output == outputTable && w.asOf != nil:
		// The next update reports a write error.
		_ = w.paint("NO UPDATE for " + view.Duration(silent) + ": the data below is stale. " + rpcerror.Last(w.run.nodes))
	case !w.told:
		text := "no update from the witness for " + view.Duration(silent) + "; still trying"
		if tried := rpcerror.Last(w.run.nodes); tried != "" {
			text += ": " + tried
		}
		w.run.progress.say(text)
	}
	w.told = true
}

func (w *watching) each(m *witnessv1.WatchPairsResponse) (done bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.news, w.told = time.Now(), false
	if w.run.settings.Output != outputTable {
		return false, w.run.line(m, nil)
	}
	if m.GetReset_() {
		clear(w.pairs)
	}
	view.Date(m.GetPairs(), m.GetAsOf())
	for _, p := range m.GetPairs() {
		w.pairs[p.GetId()] = p
	}
	for _, id := range m.GetRemoved() {
		if p := w.pairs[id]; p != nil {
			delete(w.pairs, id)
			if err := w.gone(p); err != nil || w.one {
				return true, err
			}
		}
	}
	if !m.GetComplete() {
		return false, nil
	}
	w.asOf = m.GetAsOf()
	if w.run.outTerminal {
		return false, w.paint("")
	}
	return false, w.changes()
}

func (w *watching) gone(p *witnessv1.Pair) error {
	delete(w.lines, p.GetId())
	if w.run.outTerminal && !w.one {
		return nil // the screen shows it
	}
	return w.run.write(p.GetName() + ": removed\n")
}

// paint overwrites the screen from the top left, without clearing it first, to avoid flicker.
func (w *watching) paint(alarm string) error {
	v := w.run.view()
	_, height := w.run.size()
	head := v.Screen.Paint(table.Cut(table.Clean(alarm), v.Screen.Width), table.Bad) + "\n"
	if w.run.globals.insecure { // the warning on stderr gets overwritten
		head = v.Screen.Paint(table.Cut(warnInsecure, v.Screen.Width), table.Bad) + "\n" + head
	}
	pairs := slices.Collect(maps.Values(w.pairs))
	text := v.ListOf(pairs, w.asOf, height-1-strings.Count(head, "\n"))
	if w.one && len(pairs) == 1 {
		text = v.Show(pairs[0])
	}
	text = head + text
	const home, clearLine, clearRest = "\x1b[H", "\x1b[K", "\x1b[J"
	return w.run.write(home + strings.ReplaceAll(text, "\n", clearLine+"\n") + clearRest)
}

// changes prints a line for each pair whose state has changed.
func (w *watching) changes() error {
	pairs := slices.Collect(maps.Values(w.pairs))
	slices.SortFunc(pairs, func(a, b *witnessv1.Pair) int { return strings.Compare(a.GetName(), b.GetName()) })
	for _, p := range pairs {
		line := view.Change(p)
		if w.lines[p.GetId()] == line {
			continue
		}
		w.lines[p.GetId()] = line
		if err := w.run.write(w.run.view().Stamp(w.asOf) + "  " + view.Line(p) + "\n"); err != nil {
			return err
		}
		w.run.remind()
	}
	return nil
}
