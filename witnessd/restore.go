package witnessd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// Restored describes the result of Restore.
type Restored struct {
	Generation uint64
	Pairs      int
	Clusters   int
}

// Restore creates the first node of a new witness from a backup (rule R15). The node must be stopped, and its
// data directory must be empty except for lost+found, backups and files saved by a recovery. The other nodes are
// then started with empty directories, and added.
//
// If generation is 0, it is derived from the clock, and exceeds all earlier generations if the clocks are correct.
func Restore(c Config, backup io.Reader, generation uint64, log *slog.Logger) (Restored, error) {
	replacement := raftstore.Replacement{Dir: c.DataDir}
	there, err := replacement.Contents()
	if err != nil {
		return Restored{}, err
	}
	if len(there) > 0 && !replacement.Interrupted() { // stageRestore reports that
		if len(there) > maxListedFiles {
			there = append(there[:maxListedFiles], "and more")
		}
		return Restored{}, fmt.Errorf("data directory %s is not empty (%s): a restore begins a new witness; "+
			"make sure that the old one is not running, and move these files away", c.DataDir, strings.Join(there, ", "))
	}
	restored, err := stageRestore(c, backup, generation, log)
	if err != nil {
		return Restored{}, err
	}
	_, err = replacement.Commit(nil)
	return restored, err
}

// maxListedFiles limits the files listed in the error about a non-empty directory.
const maxListedFiles = 10

// stageRestore prepares the new witness in a subdirectory of the data directory, and leaves all other files alone.
func stageRestore(c Config, backup io.Reader, generation uint64, log *slog.Logger) (Restored, error) {
	replacement := raftstore.Replacement{Dir: c.DataDir}
	if err := replacement.Begin(); err != nil {
		return Restored{}, err
	}
	state := ledger.New()
	result, err := raftstore.Restore(raftstore.Restoration{
		Dir: replacement.Staging(), Self: raftstore.Server{ID: c.Node, Address: c.Raft.Advertise},
		Backup: backup, Machine: state, Logger: log, Insecure: c.Insecure,
		Entry: func() ([]byte, error) { return restoreEntry(state, generation, clock.Now()) },
	})
	if r, ok := result.(ledger.Result); ok && r.Refusal != nil {
		err = r.Refusal
	}
	if err != nil {
		return Restored{}, errors.Join(fmt.Errorf("restore into %s: %w", c.DataDir, err), os.RemoveAll(replacement.Staging()))
	}
	return Restored{Generation: state.Generation(), Pairs: state.Count(), Clusters: state.CountClusters()}, nil
}

// maxClockSkew is the tolerated difference between two machines' clocks.
const maxClockSkew = time.Minute

// restoreEntry returns the entry that starts the new generation. It refuses a clock that is behind the backup,
// which could reuse a generation.
func restoreEntry(backup *ledger.Ledger, generation uint64, now time.Time) ([]byte, error) {
	if generation == 0 {
		for _, last := range backup.Events(ledger.EventFilter{Limit: 1, Newest: true}) {
			if at := time.UnixMilli(last.At); at.After(now.Add(maxClockSkew)) {
				return nil, fmt.Errorf("this machine's clock shows %s, but the backup has an event at %s: set the clock, or "+
					"pass --generation if the event's time is wrong; see --help",
					now.UTC().Format(time.RFC3339), at.UTC().Format(time.RFC3339))
			}
		}
		generation = ledger.NextGeneration(backup.Generation(), now)
	}
	if generation <= backup.Generation() || generation > protocol.MaximumGeneration {
		return nil, fmt.Errorf("generation %d is out of range: use %d to %d", generation, backup.Generation()+1,
			uint64(protocol.MaximumGeneration))
	}
	return ledger.EncodeRestore(generation, now.UnixMilli()), nil
}
