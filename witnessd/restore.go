package witnessd

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Restored says what Restore has made.
type Restored struct {
	Generation uint64
	Pairs      int
}

// Restore makes, from a backup and while the node is not running, the first node of a new witness (rule
// R15). The node's data directory must be empty but for lost+found, backups and what a recovery has kept. The other
// nodes are then started with empty directories and `join: true`, and added.
//
// Generation 0 stands for the one that the clock gives, which is above all former ones if clocks are right.
func Restore(c Config, backup io.Reader, generation uint64, log *slog.Logger) (Restored, error) {
	replacement := raftstore.Replacement{Dir: c.DataDir}
	there, err := replacement.Contents()
	if err != nil {
		return Restored{}, err
	}
	if len(there) > 0 && !replacement.Interrupted() { // stageRestore reports that
		if len(there) > namedFiles {
			there = append(there[:namedFiles], "and more")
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

// namedFiles is how many of the files in the way of a restore are named.
const namedFiles = 10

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
		Entry: func() ([]byte, error) { return restoreEntry(state, generation, time.UnixMilli(wallClock())) },
	})
	if r, ok := result.(ledger.Result); ok && r.Refusal != nil {
		err = r.Refusal
	}
	if err != nil {
		return Restored{}, errors.Join(fmt.Errorf("restore into %s: %w", c.DataDir, err), os.RemoveAll(replacement.Staging()))
	}
	return Restored{Generation: state.Generation(), Pairs: state.Count()}, nil
}

// clocksDiffer is by how much the clocks of two machines may.
const clocksDiffer = time.Minute

// restoreEntry opens the new generation. A clock that is behind the backup would give one that was there before.
func restoreEntry(backup *ledger.Ledger, generation uint64, now time.Time) ([]byte, error) {
	if generation == 0 {
		for _, last := range backup.Events(ledger.EventFilter{Limit: 1, Newest: true}) {
			if at := time.UnixMilli(last.At); at.After(now.Add(clocksDiffer)) {
				return nil, fmt.Errorf("the clock of this machine says %s, and the backup has an event of %s: set the clock, "+
					"or if that one was wrong, name a generation: see --help",
					now.UTC().Format(time.RFC3339), at.UTC().Format(time.RFC3339))
			}
		}
		generation = ledger.NextGeneration(backup.Generation(), now)
	}
	if generation <= backup.Generation() || generation > pair.MaximumGeneration {
		return nil, fmt.Errorf("generation %d: name one from %d to %d", generation, backup.Generation()+1,
			uint64(pair.MaximumGeneration))
	}
	return ledger.EncodeRestore(generation, now.UnixMilli()), nil
}
