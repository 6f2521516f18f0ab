package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
)

// Directory is one of the directories that an agent or its database uses.
type Directory string

// The directories of a host that was made with [Setup.Separate].
const (
	StateDir  Directory = "state"
	RunDir    Directory = "run"
	DataDir   Directory = "data" // the parent of the data directory, where clones are made too
	WALDir    Directory = "wal"  // PostgreSQL's WAL, MariaDB's binlog and relay log
	SocketDir Directory = "socket"
	LogDir    Directory = "log"
	TempDir   Directory = "tmp"
	ConfigDir Directory = "config"
)

// Directories lists them all.
func Directories() []Directory {
	return []Directory{StateDir, RunDir, DataDir, WALDir, SocketDir, LogDir, TempDir, ConfigDir}
}

// separateDiskMB is the size of [Setup.OwnDisk]. It leaves room for a clone beside a small database.
const separateDiskMB = 480

// Path returns where the host has a directory.
func (h *Host) Path(d Directory) string {
	switch d {
	case DataDir:
		return h.dataDir()
	case SocketDir:
		return filepath.Join(h.dir, "s")
	case LogDir:
		return filepath.Join(h.dir, "logs")
	case ConfigDir:
		return filepath.Join(h.dir, "etc")
	default:
		return filepath.Join(h.dir, string(d))
	}
}

// FaultsDir returns the agent's $WITNESS_FAULTS on a host that was made with [Setup.Separate]. Only an agent that was
// built with the tag faultinject uses it.
func (h *Host) FaultsDir() string { return filepath.Join(h.dir, "faults") }

// serverLog returns the file to which the host's server logs.
func (h *Host) serverLog() string {
	if h.Made.Separate {
		return filepath.Join(h.Path(LogDir), "server.log")
	}
	return filepath.Join(h.dataDir(), "data.log")
}

// makeSeparateDirs creates what [Setup.Separate] and [Setup.OwnDisk] ask for. The engine's kit then takes ownership of
// the directories that its server writes to.
func (h *Host) makeSeparateDirs() error {
	if d := h.Made.OwnDisk; d != "" {
		var err error
		if h.disk, err = newDisk(h.dir, h.Name, h.Path(d), separateDiskMB); err != nil {
			return err
		}
		if err := errors.Join(os.Remove(filepath.Join(h.Path(d), "lost+found")), os.Chmod(h.Path(d), 0o700)); err != nil {
			return fmt.Errorf("prepare the disk of %s: %w", h.Name, err)
		}
	}
	if !h.Made.Separate {
		return nil
	}
	return errors.Join(os.MkdirAll(h.FaultsDir(), 0o700), os.MkdirAll(h.Path(TempDir), 0o700),
		os.Chmod(h.Path(TempDir), 0o777|os.ModeSticky))
}

// Dial connects to the host's database from where outside clients are.
func (h *Host) Dial(ctx context.Context) (net.Conn, error) {
	return namespaceDialer{h.fleet.outside}.DialContext(ctx, "tcp", h.Database)
}
