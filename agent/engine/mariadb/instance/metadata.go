//go:build linux

package instance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// MetaFile is the engine's file in the data directory. MariaDB would treat a subdirectory as a database.
const MetaFile = agentfile.MariaDBMeta

// Meta is the state that the engine needs while the server is stopped. It belongs to the data, so a clone gets its
// own.
type Meta struct {
	SystemID string `json:"system_id,omitempty"`
	// Role is the instance's last role. It is written before a primary's first commit, and when a mirror starts
	// replicating.
	Role string `json:"role,omitempty"`
	// Binlog is the path of the binary log's files, without their numbers.
	Binlog string `json:"binlog,omitempty"`
	// Relay is the same for the relay log. Earlier releases did not record it.
	Relay string `json:"relay,omitempty"`
	// Boot is the ID of the host boot during which a standby has replicated without syncing each commit.
	Boot string `json:"boot,omitempty"`
	// CatchingUp is true if a mirror does so only until commits wait for it.
	CatchingUp bool `json:"catching_up,omitempty"`
	// Started is the ID of the host boot during which the server last ran.
	Started string `json:"started,omitempty"`
	// Synced is the last binlog file of a run whose files were synced after its exit. Unlike a flag, it does not
	// cover a later run that no agent has seen.
	Synced string `json:"synced,omitempty"`
	// PowerLost is true if unsynced writes may have been lost, until the files that the server never syncs are checked.
	PowerLost bool `json:"power_lost,omitempty"`
	// Torn is true if this file was found damaged, so that what it had recorded is unknown.
	Torn bool `json:"torn,omitempty"`
	// CanceledWaits counts a primary's commits whose wait was killed, while the mirror may lack them.
	CanceledWaits int64 `json:"canceled_waits,omitempty"`
	// Stuck is true while a primary's commits wait in vain. If it outlasts the server, CanceledWaits may be too low.
	Stuck bool `json:"stuck,omitempty"`
	// Tail is the directory with the transactions that were saved for a truncation, until its result is checked.
	Tail string `json:"tail,omitempty"`
	// Logged is a GTID that this primary's binlog has reached, by which the next agent detects a RESET MASTER.
	Logged string `json:"logged,omitempty"`
	// Alone is true of a primary that has acknowledged commits which its mirror may not have.
	Alone bool `json:"alone,omitempty"`
	// Behind is true if acknowledged commits may be missing: on a clone, or on a former primary whose binlog was
	// truncated.
	Behind bool `json:"behind,omitempty"`
	// Begin is a clone's GTID position, until it has been set in the server.
	Begin string `json:"begin,omitempty"`
	// Written is true of a mirror on which a client has changed data.
	Written bool `json:"written,omitempty"`
	// CutOff has a line "user at host" for each replica that was reading this mirror's binary log when it was reset.
	CutOff   string `json:"cut_off,omitempty"`
	CutOffAt int64  `json:"cut_off_at,omitempty"` // in Unix seconds
	// SourceFilter is the binary log filter that the mirror's primary had when it was last asked.
	SourceFilter string `json:"source_filter,omitempty"`
	// Filtered names the filters with which a mirror has run: it may lack rows until it is cloned.
	Filtered string `json:"filtered,omitempty"`
	// PromotedWith holds the value of Filtered at a promotion, until ReadRecord moves it to a file.
	PromotedWith string `json:"promoted_with,omitempty"`
	// BinlogSuspect is when a commit may have been killed on a full disk, until ReadRecord moves it to a file.
	BinlogSuspect string `json:"binlog_suspect,omitempty"`
	// SpaceWait is set from when a commit is seen to wait for disk space until it is known how the wait ended.
	SpaceWait SpaceWait `json:"space_wait,omitzero"`
	// Limits are the assignments, one per line, that undo liftLimits in the run LimitsRun.
	Limits    string `json:"limits,omitempty"`
	LimitsRun string `json:"limits_run,omitempty"`
	// Serial is true if the applier last ran without parallel workers, which a restart may not show.
	Serial bool `json:"serial,omitempty"`
	// RelayKept is the number of a mirror's oldest relay log file that is not proved to be applied; 0 if unknown.
	RelayKept uint64 `json:"relay_kept,omitempty"`
	// InheritedExpiry is the last primary's binlog_expire_logs_seconds, if that keeps more than the agent's default.
	InheritedExpiry string `json:"inherited_expiry,omitempty"`
	// Fresh is true for a clone that has not replicated yet.
	Fresh bool `json:"fresh,omitempty"`
	// ClonedIn is the ID of the pair in which the copy was cloned. Any other copy may have rows that no binlog shows.
	ClonedIn string `json:"cloned_in,omitempty"`
	// Unchecked is true from the start of replication until the standby has passed its check.
	Unchecked bool `json:"unchecked,omitempty"`
	// Events is what a new primary has yet to do for scheduled events: eventsAll, eventsScheduler or nothing.
	Events string `json:"events,omitempty"`
	// Pair is the ID of the pair to which the copy last belonged. Earlier releases did not record it.
	Pair string `json:"pair,omitempty"`
	// Removed is true if the copy has left that pair, and has not become a member again.
	Removed bool `json:"removed,omitempty"`
	// Partner is the host that this one last replicated from or had as its mirror.
	Partner string `json:"partner,omitempty"`
	// Mirror (HOST=INSTANCE) and Epoch are from this host's last term as the primary. Epoch is 0 without replicas.
	Mirror string `json:"mirror,omitempty"`
	Epoch  uint64 `json:"epoch,omitempty"`
	// Dedicated is true once a second host may regard itself as this one's mirror. From then on a mirror streams only
	// with its dedicated account.
	Dedicated bool `json:"dedicated,omitempty"`
}

// SpaceWait names a run of the server, and how many statements had been killed in it.
type SpaceWait struct {
	Run   string `json:"run"`
	Kills uint64 `json:"kills"`
}

// Values of Meta.Role.
const (
	WasPrimary = "primary"
	WasMirror  = "mirror"
	HandedOver = "handed over" // a primary whose mirror has everything
)

// WroteLast reports whether the instance's last role was the primary's.
func (n Meta) WroteLast() bool { return n.Role == WasPrimary || n.Role == HandedOver }

// PredatesPair reports whether the copy is from another pair. Writes between two pairs may be in no binlog.
func (n Meta) PredatesPair(id string) bool { return n.Pair != "" && n.Pair != id }

// LossAccepted reports whether an operator has deleted the metadata to use the data whatever it lacks. A restored
// backup has no metadata either, but it also lacks the spare, which only a copy with a role gets.
func (in *Instance) LossAccepted(n Meta) bool {
	return n.Role == "" && !n.Torn && filesys.Exists(in.Path(MetaFile+filesys.SpareSuffix))
}

// ReadMeta returns the metadata, or the zero value if there is none.
func (in *Instance) ReadMeta() Meta { return in.ReadMetaIn(in.cfg.DataDir) }

// ReadMetaIn returns the metadata of the data directory that was moved to dir. Its paths are those before the move.
func (in *Instance) ReadMetaIn(dir string) Meta {
	n, _ := in.readMeta(dir) // An unreadable file counts as torn.
	return n
}

func (in *Instance) readMeta(dir string) (n Meta, err error) {
	text, err := os.ReadFile(filepath.Join(dir, MetaFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Meta{}, nil
	}
	if err != nil || json.Unmarshal(text, &n) != nil {
		n = Meta{Torn: true}
	}
	n.Binlog, n.Relay = in.ResolveLog(n.Binlog), in.ResolveLog(n.Relay) // Earlier releases kept relative paths.
	return n, err
}

// UpdateMeta applies change to the metadata and writes it durably if it differs.
func (in *Instance) UpdateMeta(change func(*Meta)) error {
	in.metaMu.Lock()
	defer in.metaMu.Unlock()
	before, err := in.readMeta(in.cfg.DataDir)
	if err != nil {
		return err
	}
	after := before
	change(&after)
	if after == before {
		return nil
	}
	return in.WriteMetaIn(in.cfg.DataDir, after)
}

// ReadRecord returns a record that lasts until the operator deletes the named file, or "" if there is none. A new
// record is in a field of the metadata, which can be updated on a full disk. ReadRecord moves it to the file, and
// returns it even if that fails.
func (in *Instance) ReadRecord(name string, field func(*Meta) *string) (string, error) {
	was := in.ReadMeta()
	if text := *field(&was); text != "" {
		if err := filesys.Replace(name, []byte(text+"\n"), true); err != nil {
			return text, err
		}
		return text, in.UpdateMeta(func(n *Meta) { *field(n) = "" })
	}
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}

// WriteMetaIn durably writes the metadata of the data directory dir.
func (in *Instance) WriteMetaIn(dir string, n Meta) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	files, err := dbuser.Open(dir, in.user)
	if err != nil {
		return fmt.Errorf("write the agent's metadata file: %w", err)
	}
	defer files.Close()
	if err = files.Write(MetaFile, append(text, '\n'), 0o600, true); err == nil && n.Role != "" {
		_ = files.Reserve(MetaFile, metaSpareSize) // For LossAccepted. ReserveMeta retries, and reports the error.
	}
	return err
}

// metaSpareSize is larger than the metadata and smaller than a file system block.
const metaSpareSize = 2048

// ReserveMeta preallocates space so that the metadata can be updated on a full disk.
func (in *Instance) ReserveMeta() error {
	in.metaMu.Lock()
	defer in.metaMu.Unlock()
	files, err := dbuser.Open(in.cfg.DataDir, in.user)
	if err != nil {
		return err
	}
	defer files.Close()
	if in.ReadMeta().Role == "" {
		return nil
	}
	return files.Reserve(MetaFile, metaSpareSize)
}

// CheckMeta fails if the metadata file cannot be read or replaced.
func (in *Instance) CheckMeta() error {
	if _, err := os.ReadFile(in.Path(MetaFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	files, err := dbuser.Open(in.cfg.DataDir, in.user)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.CheckWrite(MetaFile, metaSpareSize)
}

// RemoveMeta deletes the metadata file and the stamps, which marks the data directory as unmanaged.
func (in *Instance) RemoveMeta() error {
	in.stampMu.Lock()
	defer in.stampMu.Unlock()
	if err := in.removeStampsLocked(); err != nil {
		return err
	}
	in.metaMu.Lock()
	defer in.metaMu.Unlock()
	for _, name := range []string{MetaFile + filesys.SpareSuffix, MetaFile} {
		if err := os.Remove(in.Path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return filesys.SyncDir(in.cfg.DataDir)
}
