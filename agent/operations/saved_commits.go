package operations

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/hook"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

// divergedEvent marks, in the pair's history, that a rejoin has saved commits which the primary lacks.
const divergedEvent = "diverged"

// divergenceReporter tells the witness what rejoins have saved. A report of commits that may have been acknowledged
// is on disk from before they leave the database until the witness has recorded it. It may arrive twice, but a
// crash cannot leave a failover's stated loss uncorrected, unless the file cannot be written either.
type divergenceReporter struct {
	instance string
	runner   *hook.Runner
	file     state.UnconfirmedFile
	log      *slog.Logger
	spawn    func(func())

	mu          sync.Mutex           // held while the file is written, so the loop must not take it
	written     []state.SavedCommits // the file's content
	unconfirmed []state.SavedCommits
	draft       state.SavedCommits // what the running rejoin is removing, or zero
	draftDir    string             // where it saves that
}

// restore sends the reports that the previous agent process has left. That includes a draft without its directory,
// whose disk may not be mounted yet. The file exists only while a report is pending, so a damaged file counts as one.
func (s *divergenceReporter) restore(pair string) {
	reports, err := s.file.Load()
	if err != nil {
		reports = []state.SavedCommits{{Pair: pair, Detail: engine.OneLine(fmt.Sprintf(
			"saved an unknown number of commits that the primary lacks beside its data directory (%v)", err))}}
	}
	s.update(func() {
		s.written = reports
		for _, r := range reports {
			if r.Pair == pair {
				s.sendOnceLocked(r)
			}
		}
	})
}

// newCallbacks returns OnSaving and OnDiverged of an [engine.Peer].
func (s *divergenceReporter) newCallbacks(file *lease.File) (saving, diverged func(engine.Divergence)) {
	pair := file.Pair
	epoch := uint64(file.Epoch)
	hasReplicas := file.Hosts != nil
	newReport := func(d engine.Divergence) state.SavedCommits {
		harmless := d.Unacknowledged || (d.Replicated && d.CanceledWaits <= 0)
		return state.SavedCommits{Pair: pair, Epoch: epoch, Detail: describeDivergence(d), Harmless: harmless}
	}
	saving = func(d engine.Divergence) {
		s.update(func() {
			s.draft = state.SavedCommits{}
			if d.Commits != 0 && !d.Unacknowledged {
				s.draft = newReport(d)
				s.draftDir = d.SavedIn
			}
		})
	}
	diverged = func(d engine.Divergence) {
		s.update(func() {
			s.draft = state.SavedCommits{}
			switch {
			case !d.Unacknowledged:
				s.sendOnceLocked(newReport(d))
			case hasReplicas: // Otherwise it is not worth an event: most failovers leave commits that were waiting.
				s.send(newReport(d))
			}
		})
	}
	return saving, diverged
}

// finishOperation reports the draft of a rejoin that has failed after it saved the commits.
func (s *divergenceReporter) finishOperation() {
	if s.draft == (state.SavedCommits{}) { // Only this goroutine writes it, and mu may be held for a disk write.
		return
	}
	s.update(func() {
		if _, err := os.Lstat(s.draftDir); !errors.Is(err, fs.ErrNotExist) {
			s.sendOnceLocked(s.draft)
		}
		s.draft = state.SavedCommits{}
	})
}

// confirm forgets the reports up to a sequence number. The loop calls it before the runner discards them.
func (s *divergenceReporter) confirm(sequence uint64) {
	for _, result := range s.runner.Unconfirmed(s.instance, maxHookResults) {
		if result.Event == divergedEvent && result.Sequence <= sequence {
			done := state.SavedCommits{Pair: result.PairID, Epoch: result.Epoch, Detail: result.Detail, Harmless: result.OK}
			s.spawn(func() { s.forget(done) })
		}
	}
}

func (s *divergenceReporter) forget(done state.SavedCommits) {
	s.update(func() {
		s.unconfirmed = slices.DeleteFunc(s.unconfirmed, func(r state.SavedCommits) bool { return r == done })
	})
}

func (s *divergenceReporter) sendOnceLocked(r state.SavedCommits) {
	if !slices.Contains(s.unconfirmed, r) { // Each retry of a rejoin may repeat its report.
		s.unconfirmed = append(s.unconfirmed, r)
		s.send(r)
	}
}

// send queues a report for the next heartbeat. A failed result makes the witness correct the stated loss.
func (s *divergenceReporter) send(r state.SavedCommits) {
	s.log.Warn("this copy had diverged", "detail", r.Detail)
	s.runner.Record(hook.Result{
		Event: divergedEvent, Epoch: r.Epoch, Instance: s.instance, PairID: r.Pair, Command: "rejoin", Detail: r.Detail,
		OK: r.Harmless, Priority: true,
	})
}

// update applies a change and writes the file if necessary. A failure does not stop the rejoin, because the pair needs
// its mirror, and the saved directory has a notice of its own.
func (s *divergenceReporter) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	pending := slices.Clone(s.unconfirmed)
	if s.draft != (state.SavedCommits{}) {
		pending = append(pending, s.draft)
	}
	if slices.Equal(pending, s.written) {
		return
	}
	if err := s.file.Write(pending); err != nil {
		s.log.Error("cannot store the reports of saved commits; an agent restart may lose or repeat one", "error", err)
		return
	}
	s.written = pending
}

// describeDivergence returns a clause whose subject is the host.
func describeDivergence(d engine.Divergence) string {
	commits := fmt.Sprintf("%d commits", d.Commits)
	size := fmt.Sprintf("%d bytes", d.Bytes)
	if d.Commits >= 0 && d.Span >= 100*time.Millisecond {
		size += fmt.Sprintf(" over %.1f s", d.Span.Seconds())
	}
	switch {
	case d.Commits < 0:
		commits = "an unknown number of commits"
	case d.Commits == 1:
		commits = "1 commit"
	}
	if d.Commits < 0 && d.Bytes == 0 {
		size = "size unknown"
	}
	if d.CanceledWaits > 0 {
		size += fmt.Sprintf("; canceled commit waits: %d", d.CanceledWaits)
	}
	return engine.OneLine(fmt.Sprintf("saved %s that the primary lacks (%s) in %s", commits, size, d.SavedIn))
}
