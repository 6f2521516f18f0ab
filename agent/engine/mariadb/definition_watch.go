//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/catalog"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// DDL with the binlog off leaves no GTID. So once a standby has passed its check, each object that changes or is
// missing there is compared with the primary's again. A difference is only reported: an operator may be changing one
// host at a time.

const (
	// watchTimeout bounds a round, which may wait for the applier.
	watchTimeout = time.Hour
	// watchPauseFactor times the duration of the quicker of the last two readings of the catalog passes before the next.
	// One reading that has waited for a lock or a busy CPU must not suspend the watch for long.
	watchPauseFactor = 30
)

// definitionWatch is the state of that comparison in one run of the server. Only the current round uses it.
type definitionWatch struct {
	run         *process.Run
	stamp       string // of the databases' directories, when both catalogs were last read
	known       catalog.Snapshot
	nextReading time.Time
	lastTook    time.Duration // zero before the first reading
	comparison  catalog.Comparison
}

// definitionWarnings returns the result of the last round, and starts the next if it is due.
func (e *Engine) definitionWarnings(ctx context.Context, r *process.Run) []engine.Warning {
	found, _ := e.copyCheck.watchRounds.Latest(ctx, background.Check[[]engine.Warning]{
		Subject: r.ID, Interval: checkRoundInterval, Timeout: watchTimeout, StaleTimeout: watchTimeout,
		Start: e.tasks.Until(r.Gone), Run: func(ctx context.Context) []engine.Warning { return e.watchDefinitions(ctx, r) },
	})
	return found
}

// watchDefinitions is one round. It ignores errors: the next round tries again, and other checks report the server.
func (e *Engine) watchDefinitions(ctx context.Context, r *process.Run) []engine.Warning {
	w := &e.copyCheck.watch
	if w.run != r {
		*w = definitionWatch{run: r}
	}
	began := clock.Now()
	stamp := e.stampDefinitions()
	if stamp != w.stamp && !began.Before(w.nextReading) {
		now, err := catalog.Source(e.readOwnCatalog).ReadAll(ctx, nil, false)
		if err == nil {
			w.comparison.Suspect(now.ChangedSince(w.known))
			w.known = now
			// An object may have been dropped before any reading has seen it.
			if primary, err := catalog.Source(e.readPrimaryCatalog).ListAll(ctx); err == nil {
				w.comparison.Suspect(now.Lacks(primary))
				w.stamp = stamp
			}
		}
		took := clock.Since(began)
		w.nextReading = clock.Now().Add(watchPauseFactor * min(took, w.lastTook))
		w.lastTook = took
	}
	if len(w.comparison.Suspects()) > 0 {
		_, _, _ = e.runRound(ctx, &w.comparison, true)
	}
	differences := w.comparison.Differences()
	if len(differences) == 0 {
		return nil
	}
	lacksTable := w.comparison.LacksTable()
	remedy := "undo the change, or make it on the primary too with sql_log_bin = 0; otherwise this host's next rejoin " +
		"clones it"
	if lacksTable { // An empty table of that name would end the warning, but not bring the rows back.
		remedy = "if the primary's table is needed, run witnessctl pair reclone for this host"
	}
	return []engine.Warning{
		warning.DefinitionsDiffer.If(lacksTable).With("on this host, "+engine.JoinFew(differences), remedy),
	}
}

// stampDefinitions returns a text that changes with every DDL.
func (e *Engine) stampDefinitions() string {
	names := []string{"mysql/proc.MAD"}
	entries, _ := os.ReadDir(e.cfg.DataDir)
	for _, entry := range entries {
		if !entry.Type().IsRegular() {
			names = append(names, entry.Name(), entry.Name()+"/db.opt")
		}
	}
	var stamp strings.Builder
	for _, name := range names {
		if info, err := os.Stat(e.inst.Path(name)); err == nil {
			fmt.Fprintln(&stamp, name, info.ModTime().UnixNano())
		}
	}
	return stamp.String()
}
