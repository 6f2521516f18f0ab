//go:build linux

package saved

import (
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/copies"
	"github.com/witnessd/witnessd/agent/engine/internal/discard"
	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/safefile"
)

// savingSuffix names the directory that Extract is filling. The originals of its files are still in place.
const savingSuffix = agentfile.Saving

// Description is an engine's account of saved data.
type Description struct {
	Summary []byte // the content of SummaryFile; nil if the data could not be examined
	Readme  string // the content of ReadmeFile; may be empty
	Report  engine.Divergence
}

// Move saves the whole directory from under the name to, and reports it. The agent reports estimate instead if it dies
// before describe has examined the moved directory.
//
// A summary that cannot be written is no error: the pair needs its mirror, and the directory is then kept with a
// warning. summarized is false in that case.
func (s Store) Move(
	peer engine.Peer, from, to string, estimate engine.Divergence, describe func() Description,
) (summarized bool, err error) {
	// A saved directory that was put back into use still has the summary of its former contents.
	if err := copies.RemoveFiles(from, SummaryFile, ReadmeFile); err != nil {
		return false, fmt.Errorf("remove the summary of an earlier rejoin from %s: %w", from, err)
	}
	Draft(peer, estimate)
	if err = copies.Rename(from, to); err != nil && !fsutil.Exists(to) { // Otherwise only the sync has failed.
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
func (s Store) reportMoved(peer engine.Peer, dir string, d engine.Divergence) {
	if d.Commits == 0 {
		d = engine.Divergence{}
	}
	Report(peer, d)
	verdict := s.read(dir).Verdict
	proved := verdict == discard.Delete || verdict == discard.Save
	if !proved && (d.Commits == 0 || d.Unacknowledged) {
		Report(peer, engine.Divergence{SavedIn: dir})
	}
}

// Extract saves a part of the data in a new directory with the name to, and drafts its report. fill creates the files
// in an empty directory that gets this name once it is complete, and syncs them. After an error, the originals must
// stay. Otherwise the caller may remove them, and then calls Report.
func (s Store) Extract(peer engine.Peer, to string, fill func(dir string) (Description, error)) error {
	dir := s.Dir + savingSuffix
	d, err := s.fillEmptyDir(dir, fill)
	if err == nil {
		err = errors.Join(s.Summarize(dir, d), safefile.SyncDir(dir))
	}
	if err == nil {
		err = copies.Rename(dir, to)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	Draft(peer, d.Report)
	return nil
}

func (s Store) fillEmptyDir(dir string, fill func(dir string) (Description, error)) (Description, error) {
	if err := os.RemoveAll(dir); err != nil {
		return Description{}, err
	}
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Lchown(dir, s.User.UID, s.User.GID)); err != nil {
		return Description{}, err
	}
	return fill(dir)
}

// Summarize writes or replaces the files that describe a directory.
func (s Store) Summarize(dir string, d Description) error {
	if d.Summary == nil {
		return nil
	}
	files, err := owner.Open(dir, s.User)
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

// Draft tells the agent what to report if the rejoin is interrupted; see [engine.Peer.OnSaving].
func Draft(peer engine.Peer, d engine.Divergence) {
	if d.Commits == 0 {
		d = engine.Divergence{} // Only Report may call a directory unproved.
	}
	if peer.OnSaving != nil {
		peer.OnSaving(d)
	}
}

// Withdraw tells the agent that nothing is left to report.
func Withdraw(peer engine.Peer) { Draft(peer, engine.Divergence{}) }

// Report replaces the draft with the final report, or withdraws it if there were no commits. A directory that had to be
// saved all the same counts as unproved; see [engine.Peer.OnSaving].
func Report(peer engine.Peer, d engine.Divergence) {
	switch {
	case d.Commits == 0 && peer.OnSaving != nil:
		peer.OnSaving(engine.Divergence{SavedIn: d.SavedIn})
	case d.Commits != 0 && peer.OnDiverged != nil:
		peer.OnDiverged(d)
	}
}
