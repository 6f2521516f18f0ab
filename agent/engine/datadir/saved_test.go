//go:build linux

package datadir

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/need"
)

func savedCheck(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newStore returns a store whose summaries are a kind of evidence and the directory, and whose data is the file "row".
func newStore(t *testing.T) SavedStore {
	dir := filepath.Join(t.TempDir(), "data")
	savedCheck(t, errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/row", nil, 0o600)))
	return SavedStore{
		Place: Place{Dir: dir, User: dbuser.User{UID: os.Getuid(), GID: os.Getgid()}},
		Log:   slog.New(slog.DiscardHandler), Remove: os.RemoveAll, Warning: warning.SavedData,
		Parse: func(text []byte) SavedSummary {
			kind, dir, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
			return SavedSummary{Directory: dir, Evidence: Evidence{
				NoUniqueCommits: kind == "spare", Unacknowledged: kind == "waiting", NoSignOfLoss: kind == "unproved",
			}}
		},
	}
}

func describeAs(kind, dir string) SavedDescription {
	return SavedDescription{Summary: []byte(kind + " " + dir), Readme: kind, Report: engine.Divergence{Commits: 1, SavedIn: dir}}
}

func addDir(t *testing.T, s SavedStore, name, kind string) string {
	dir := s.Dir + ".diverged-" + name
	savedCheck(t, errors.Join(os.Mkdir(dir, 0o700), s.Summarize(dir, describeAs(kind, dir))))
	return dir
}

// crash ends a call as the agent's death does: nothing after it runs.
type crash struct{}

// interruption crashes at one step of a call, and records what the agent would report afterwards.
type interruption struct {
	stepsLeft int
	pending   engine.Divergence
}

func (i *interruption) step() {
	if i.stepsLeft--; i.stepsLeft < 0 {
		panic(crash{})
	}
}

func (i *interruption) run(call func(engine.Peer)) (finished bool) {
	defer func() {
		if cause := recover(); cause != nil && cause != (crash{}) {
			panic(cause)
		}
	}()
	record := func(d engine.Divergence) {
		i.step()
		i.pending = d
		i.step()
	}
	call(engine.Peer{OnSaving: record, OnDiverged: record})
	return true
}

// checkNothingLost prunes, as the next rejoin would, and checks that the row is in place or saved, reported and named.
func checkNothingLost(t *testing.T, s SavedStore, to string, i *interruption, step int) {
	t.Helper()
	savedCheck(t, s.Prune())
	if filesys.Exists(s.Dir + "/row") {
		return
	}
	dirs, err := s.List()
	savedCheck(t, err)
	warnings := s.Warnings(dirs)
	if !filesys.Exists(to+"/row") || i.pending.Commits == 0 || i.pending.SavedIn != to || len(warnings) != 1 ||
		warnings[0].Severity != engine.SeverityCritical {
		t.Errorf("after step %d: saved %+v, reported %+v, warned %+v", step, dirs, i.pending, warnings)
	}
}

func TestInterruptedMove(t *testing.T) {
	for step, finished := 0, false; !finished; step++ {
		s, i := newStore(t), &interruption{stepsLeft: step}
		to := s.AsideName()
		savedCheck(t, s.Summarize(s.Dir, describeAs("spare", to))) // It is outdated, whatever name it has.
		finished = i.run(func(peer engine.Peer) {
			summarized, err := s.Move(peer, s.Dir, to, engine.Divergence{Commits: -1, SavedIn: to}, func() SavedDescription {
				i.step()
				return describeAs("lost", to)
			})
			if !summarized || err != nil || i.pending.Commits != 1 {
				t.Errorf("summarized %v, reported %+v: %v", summarized, i.pending, err)
			}
		})
		checkNothingLost(t, s, to, i, step)
	}
}

func TestInterruptedExtract(t *testing.T) {
	for step, finished := 0, false; !finished; step++ {
		s, i := newStore(t), &interruption{stepsLeft: step}
		var to string
		rejoin := func(peer engine.Peer) {
			to = s.AsideName()
			savedCheck(t, s.Extract(peer, to, func(dir string) (SavedDescription, error) {
				i.step()
				savedCheck(t, os.Link(s.Dir+"/row", dir+"/row"))
				i.step()
				return describeAs("lost", to), nil
			}))
			savedCheck(t, os.Remove(s.Dir+"/row"))
			SavedReport(peer, describeAs("lost", to).Report)
		}
		finished = i.run(rejoin)
		checkNothingLost(t, s, to, i, step)
		if filesys.Exists(to) {
			continue
		}
		if i.stepsLeft = 100; !i.run(rejoin) || filesys.Exists(s.Dir+savingSuffix) {
			t.Errorf("after step %d: the next rejoin has not replaced the unfinished copy", step)
		}
		checkNothingLost(t, s, to, i, step)
	}
}

func TestFailedExtractLeavesNothing(t *testing.T) {
	s, full := newStore(t), errors.New("no space")
	peer := engine.Peer{OnSaving: func(d engine.Divergence) { t.Errorf("drafted %+v", d) }}
	err := s.Extract(peer, s.AsideName(), func(dir string) (SavedDescription, error) { return describeAs("lost", dir), full })
	if left, _ := filepath.Glob(s.Dir + ".*"); !errors.Is(err, full) || len(left) > 0 {
		t.Errorf("got %v, and %v are left", err, left)
	}
}

func TestMoveReportsWithoutSummary(t *testing.T) {
	s, i := newStore(t), &interruption{stepsLeft: 100}
	to := s.AsideName()
	savedCheck(t, os.MkdirAll(filepath.Join(s.Dir, SummaryFile+".draft", "in the way"), 0o700))
	i.run(func(peer engine.Peer) {
		summarized, err := s.Move(peer, s.Dir, to, engine.Divergence{}, func() SavedDescription { return describeAs("spare", to) })
		if summarized || err != nil {
			t.Errorf("summarized %v: %v", summarized, err)
		}
	})
	checkNothingLost(t, s, to, i, 0)
}

func TestMoveReportsMissingProof(t *testing.T) {
	for _, c := range []struct {
		kind     string
		waiting  int64
		unproved bool
	}{{"spare", 0, false}, {"waiting", 1, false}, {"unproved", 0, true}, {"unproved", 1, true}, {"unknown", 0, true}} {
		s := newStore(t)
		to, unproved, events := s.AsideName(), false, int64(0)
		peer := engine.Peer{
			OnSaving:   func(d engine.Divergence) { unproved = unproved || d.Commits == 0 && d.SavedIn != "" },
			OnDiverged: func(engine.Divergence) { events++ },
		}
		d := describeAs(c.kind, to)
		d.Report.Commits, d.Report.Unacknowledged = c.waiting, c.waiting > 0
		_, err := s.Move(peer, s.Dir, to, d.Report, func() SavedDescription { return d })
		if err != nil || unproved != c.unproved || events != c.waiting {
			t.Errorf("%+v: unproved %v, %d events: %v", c, unproved, events, err)
		}
	}
}

func TestPruneAndWarn(t *testing.T) {
	s := newStore(t)
	s.Keep = 1
	addDir(t, s, "0", "spare")
	renamed, waiting, unproved := s.Dir+".diverged-1", addDir(t, s, "2", "waiting"), addDir(t, s, "3", "unproved")
	savedCheck(t, os.Rename(addDir(t, s, "other", "spare"), renamed))
	newest := addDir(t, s, "4", "spare")
	savedCheck(t, s.Prune())
	if kept, err := s.Kept(); !slices.Equal(kept, []string{renamed, waiting, unproved, newest}) {
		t.Fatalf("kept %v: %v", kept, err)
	}
	for _, want := range []struct {
		dir      string
		severity engine.Severity
	}{{renamed, engine.SeverityCritical}, {unproved, engine.SeverityNotice}} {
		dirs, err := s.List()
		savedCheck(t, err)
		w := s.Warnings(dirs)[0]
		if w.Severity != want.severity || !strings.Contains(w.Text, want.dir) || strings.Count(w.Text, s.Dir) != 1 {
			t.Errorf("got %+v, want %+v", w, want)
		}
		savedCheck(t, os.RemoveAll(want.dir))
	}
	if dirs, err := s.List(); err != nil || len(s.Warnings(dirs)) > 0 {
		t.Errorf("still warned of %+v: %v", dirs, err)
	}
}

func TestPruneSparesMountedDisk(t *testing.T) {
	need.Root(t, "mounts")
	s := newStore(t)
	disk := addDir(t, s, "0", "spare") + "/disk"
	savedCheck(t, errors.Join(os.Mkdir(disk, 0o700), unix.Mount("tmpfs", disk, "tmpfs", 0, "size=1m")))
	t.Cleanup(func() { savedCheck(t, unix.Unmount(disk, unix.MNT_DETACH)) })
	if paths, err := s.Prunable(0); err != nil || len(paths) > 0 {
		t.Errorf("would delete %v: %v", paths, err)
	}
}
