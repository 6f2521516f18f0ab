//go:build linux

package datadir

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// savingSuffix names the directory that Extract is filling. The originals of its files are still in place.
const savingSuffix = agentfile.Saving

// SavedDescription is an engine's account of saved data.
type SavedDescription struct {
	Summary []byte // the content of SummaryFile; nil if the data could not be examined
	Readme  string // the content of ReadmeFile; may be empty
	Report  engine.Divergence
}

// Move saves the whole directory from under the name to, and reports it. The agent reports estimate instead if it dies
// before describe has examined the moved directory.
//
// A summary that cannot be written is no error: the pair needs its mirror, and the directory is then kept with a
// warning. summarized is false in that case.
func (s SavedStore) Move(
	peer engine.Peer, from, to string, estimate engine.Divergence, describe func() SavedDescription,
) (summarized bool, err error) {
	// A saved directory that was put back into use still has the summary of its former contents.
	if err := RemoveFiles(from, SummaryFile, ReadmeFile); err != nil {
		return false, fmt.Errorf("remove the summary of an earlier rejoin from %s: %w", from, err)
	}
	SavedDraft(peer, estimate)
	if err = Rename(from, to); err != nil && !filesys.Exists(to) { // Otherwise only the sync has failed.
		return false, err
	}
	d := describe()
	errWrite := s.Summarize(to, d)
	if errWrite != nil {
		s.Log.Warn("could not write the summary of a saved directory", slog.Any("error", errWrite))
	}
	s.reportMoved(peer, to, d.Report)
	return errWrite == nil && d.Summary != nil, err
}

// reportMoved makes the report of a moved directory. If that suggests no loss, it adds whether this is proved.
func (s SavedStore) reportMoved(peer engine.Peer, dir string, d engine.Divergence) {
	if d.Commits == 0 {
		d = engine.Divergence{}
	}
	SavedReport(peer, d)
	verdict := s.read(dir).Verdict
	proved := verdict == Delete || verdict == Save
	if !proved && (d.Commits == 0 || d.Unacknowledged) {
		SavedReport(peer, engine.Divergence{SavedIn: dir})
	}
}

// Extract saves a part of the data in a new directory with the name to, and drafts its report. fill creates the files
// in an empty directory that gets this name once it is complete, and syncs them. After an error, the originals must
// stay. Otherwise the caller may remove them, and then calls Report.
func (s SavedStore) Extract(peer engine.Peer, to string, fill func(dir string) (SavedDescription, error)) error {
	dir := s.Dir + savingSuffix
	d, err := s.fillEmptyDir(dir, fill)
	if err == nil {
		err = errors.Join(s.Summarize(dir, d), filesys.SyncDir(dir))
	}
	if err == nil {
		err = Rename(dir, to)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	SavedDraft(peer, d.Report)
	return nil
}

func (s SavedStore) fillEmptyDir(
	dir string, fill func(dir string) (SavedDescription, error),
) (SavedDescription, error) {
	if err := os.RemoveAll(dir); err != nil {
		return SavedDescription{}, err
	}
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Lchown(dir, s.User.UID, s.User.GID)); err != nil {
		return SavedDescription{}, err
	}
	return fill(dir)
}

// Summarize writes or replaces the files that describe a directory.
func (s SavedStore) Summarize(dir string, d SavedDescription) error {
	if d.Summary == nil {
		return nil
	}
	files, err := dbuser.Open(dir, s.User)
	if err != nil {
		return err
	}
	defer files.Close()
	if d.Readme != "" {
		if err := files.Write(ReadmeFile, []byte(d.Readme), 0o600, true); err != nil {
			return err
		}
	}
	return files.Write(SummaryFile, append(d.Summary, '\n'), 0o600, true)
}

// SavedDraft tells the agent what to report if the rejoin is interrupted; see [engine.Peer.OnSaving].
func SavedDraft(peer engine.Peer, d engine.Divergence) {
	if d.Commits == 0 {
		d = engine.Divergence{} // Only Report may call a directory unproved.
	}
	if peer.OnSaving != nil {
		peer.OnSaving(d)
	}
}

// WithdrawSaved tells the agent that nothing is left to report.
func WithdrawSaved(peer engine.Peer) { SavedDraft(peer, engine.Divergence{}) }

// SavedReport replaces the draft with the final report, or withdraws it if there were no commits. A directory that had
// to be saved all the same counts as unproved; see [engine.Peer.OnSaving].
func SavedReport(peer engine.Peer, d engine.Divergence) {
	switch {
	case d.Commits == 0 && peer.OnSaving != nil:
		peer.OnSaving(engine.Divergence{SavedIn: d.SavedIn})
	case d.Commits != 0 && peer.OnDiverged != nil:
		peer.OnDiverged(d)
	}
}
