//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// divergenceRecord is where a standby that keeps commits has diverged. If both hosts have written the same timeline,
// only their WAL shows that, and the primary eventually removes it. The standby would then seem merely to lag.
type divergenceRecord struct {
	// The record applies while the primary and the end of the standby's WAL stay the same.
	Primary string      `json:"primary"`
	End     pgwal.Point `json:"end"`
	Common  pgwal.Point `json:"common"`
}

func (f *follower) divergenceFile() string { return f.inst.StateFile(agentfile.Divergence) }

func (f *follower) saveDivergence(lost *walreport.Divergence) error {
	text, err := json.Marshal(divergenceRecord{f.peer.Host, lost.Own.End(), lost.Common})
	if err != nil || f.divergenceFile() == "" {
		return err
	}
	return filesys.Replace(f.divergenceFile(), text, true)
}

// loadDivergence extends lost to the recorded point. If the record is unusable, the replaced directory is still kept;
// see canCountCommits.
func (f *follower) loadDivergence(lost *walreport.Divergence) {
	var r divergenceRecord
	text, err := os.ReadFile(f.divergenceFile())
	if err == nil && json.Unmarshal(text, &r) == nil &&
		r.Primary == f.peer.Host && r.End == lost.Own.End() && r.Common.At < lost.Common.At {
		lost.ExtendTo(r.Common)
	}
}

func (f *follower) hasDivergenceRecord() bool {
	_, err := os.Stat(f.divergenceFile())
	return !errors.Is(err, fs.ErrNotExist)
}

// removeDivergence only logs a failure, because a standby must rejoin despite a read-only state directory.
func (f *follower) removeDivergence(ctx context.Context) {
	if !f.hasDivergenceRecord() {
		return
	}
	if err := filesys.Remove(f.divergenceFile()); err != nil {
		f.log.WarnContext(ctx, "could not remove the record of an earlier divergence", slog.Any("error", err))
	}
}
