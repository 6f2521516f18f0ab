package cli

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// pairsIdleTimeout is how long the pair stream may be idle. The witness refreshes it every second.
const pairsIdleTimeout = 3 * time.Second

func (r *runner) pairWatch() *cobra.Command {
	q := &witnessv1.WatchPairsRequest{}
	var verbose bool
	cmd := &cobra.Command{
		Use: "watch [NAME]", Short: "watch one pair or all pairs for changes",
		Long: `Watch one pair or all pairs until interrupted. A terminal is redrawn; otherwise each change of a pair is
printed as a line. With -o json each API message is one line.`,
		Args: optionalArg, ValidArgsFunction: r.completePair,
	}
	cmd.RunE = r.runE(func(ctx context.Context, args []string) error {
		if len(args) > 0 {
			q.Pair = args[0]
		}
		nodes, err := r.apiClient()
		if err != nil {
			return err
		}
		w := &pairWatcher{run: r, one: q.GetPair() != "", pairs: map[string]*witnessv1.Pair{},
			lines: map[string]string{}, lastUpdate: clock.Now(), verbose: verbose}
		defer w.startStaleCheck(ctx)()
		return client.Watch(ctx, nodes, client.WatchOptions{IdleTimeout: pairsIdleTimeout},
			client.Stream[witnessv1.WatchPairsResponse]{
				Open:   adminStream(witnessv1.AdminServiceClient.WatchPairs, q),
				Handle: w.handleUpdate,
			})
	})
	verboseFlag(cmd.Flags(), &verbose)
	return cmd
}

// pairWatcher holds the state received from a WatchPairs stream.
type pairWatcher struct {
	run          *runner
	one, verbose bool

	mu         sync.Mutex
	pairs      map[string]*witnessv1.Pair // by id
	asOf       *witnessv1.AsOf
	lines      map[string]string // the last printed view.Change, by pair id
	lastUpdate time.Time
	warned     bool // the stale warning was printed
}

// startStaleCheck warns when updates stop, until stop is called. An old screen must not be mistaken for the current
// state.
func (w *pairWatcher) startStaleCheck(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
				w.warnIfStale()
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (w *pairWatcher) warnIfStale() {
	w.mu.Lock()
	defer w.mu.Unlock()
	silent := clock.Since(w.lastUpdate)
	if silent <= progressDelay {
		return
	}
	switch {
	case w.run.outTerminal && w.run.settings.Output == outputTable && w.asOf != nil:
		// The next update reports a write error.
		_ = w.redrawScreen("NO UPDATE for " + view.Duration(silent) + ": the data below is stale. " +
			lastRPCError(w.run.nodes))
	case !w.warned:
		text := "no update from the witness for " + view.Duration(silent) + "; still trying"
		if tried := lastRPCError(w.run.nodes); tried != "" {
			text += ": " + tried
		}
		w.run.progress.printNote(text)
	}
	w.warned = true
}

func (w *pairWatcher) handleUpdate(m *witnessv1.WatchPairsResponse) (done bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastUpdate = clock.Now()
	w.warned = false
	if w.run.settings.Output != outputTable {
		return false, w.run.printStreamItem(m, nil)
	}
	if m.GetReset_() {
		clear(w.pairs)
	}
	view.SetAsOf(m.GetPairs(), m.GetAsOf())
	for _, p := range m.GetPairs() {
		w.pairs[p.GetId()] = p
	}
	for _, id := range m.GetRemoved() {
		if p := w.pairs[id]; p != nil {
			delete(w.pairs, id)
			if err := w.printRemoved(p); err != nil || w.one {
				return true, err
			}
		}
	}
	if !m.GetComplete() {
		return false, nil
	}
	w.asOf = m.GetAsOf()
	if w.run.outTerminal {
		return false, w.redrawScreen("")
	}
	return false, w.printChanges()
}

func (w *pairWatcher) printRemoved(p *witnessv1.Pair) error {
	delete(w.lines, p.GetId())
	if w.run.outTerminal && !w.one {
		return nil // the screen shows it
	}
	return w.run.write(p.GetName() + ": removed\n")
}

// redrawScreen overwrites the screen from the top left, without clearing it first, to avoid flicker.
func (w *pairWatcher) redrawScreen(alarm string) error {
	v := w.run.newView()
	_, height := w.run.size()
	head := v.Screen.Paint(table.Cut(table.Clean(alarm), v.Screen.Width), table.Bad) + "\n"
	if w.run.globals.insecure { // the warning on stderr gets overwritten
		head = v.Screen.Paint(table.Cut(warnInsecure, v.Screen.Width), table.Bad) + "\n" + head
	}
	pairs := slices.Collect(maps.Values(w.pairs))
	text := v.ListOf(pairs, w.asOf, height-1-strings.Count(head, "\n"))
	if w.one && len(pairs) == 1 {
		text = renderPair(v, pairs[0], w.verbose)
	}
	text = head + text
	const home, clearLine, clearRest = "\x1b[H", "\x1b[K", "\x1b[J"
	return w.run.write(home + strings.ReplaceAll(text, "\n", clearLine+"\n") + clearRest)
}

// printChanges prints a line for each pair whose state has changed.
func (w *pairWatcher) printChanges() error {
	pairs := slices.Collect(maps.Values(w.pairs))
	slices.SortFunc(pairs, func(a, b *witnessv1.Pair) int { return strings.Compare(a.GetName(), b.GetName()) })
	for _, p := range pairs {
		line := view.ChangeKey(p)
		if w.lines[p.GetId()] == line {
			continue
		}
		w.lines[p.GetId()] = line
		if err := w.run.write(w.run.newView().Stamp(w.asOf) + "  " + view.Line(p) + "\n"); err != nil {
			return err
		}
		w.run.repeatInsecureWarning()
	}
	return nil
}
