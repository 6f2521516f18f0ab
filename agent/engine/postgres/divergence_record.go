//go:build linux

package postgres

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/walreport"
)

// A standby that keeps commits records where it has diverged. If both hosts have written the same timeline, only their
// WAL shows that, and the primary removes it in time. Without the record, the standby would then seem merely to lag.
const (
	divergenceFile   = pgconf.AgentDir + "/diverged"
	divergenceFormat = "timeline %d from %d diverged on timeline %d at %d\n"
)

func (f *follower) saveDivergence(lost *walreport.Divergence) error {
	files, err := owner.Open(f.cfg.DataDir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	last := lost.Own[len(lost.Own)-1]
	return files.Ensure(divergenceFile,
		fmt.Appendf(nil, divergenceFormat, last.Timeline, last.Begin, lost.Common.Timeline, lost.Common.At))
}

// loadDivergence extends lost to the recorded point. A promotion voids the record, because it begins a timeline.
func (f *follower) loadDivergence(lost *walreport.Divergence) error {
	text, err := f.inst.ReadConfigFile(f.inst.Path(divergenceFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var span pgwal.Span
	var common pgwal.Point
	if err == nil {
		_, err = fmt.Sscanf(string(text), divergenceFormat, &span.Timeline, &span.Begin, &common.Timeline, &common.At)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w; back up the data directory, which may have commits that the primary lacks, "+
			"and delete that file", f.inst.Path(divergenceFile), err)
	}
	last := lost.Own[len(lost.Own)-1]
	if last.Timeline == span.Timeline && last.Begin == span.Begin && common.At < lost.Common.At {
		lost.ExtendTo(common)
	}
	return nil
}

func (f *follower) removeDivergence() error {
	files, err := owner.Open(f.cfg.DataDir, f.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Remove(divergenceFile)
}
