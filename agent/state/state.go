// Package state stores an agent's files. The state directory holds the agent's ID and each instance's epoch file (rule
// R7); the run directory holds lease expiries (rule R10). The agent writes them, and the watchdog process and other
// commands read them.
package state

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Store locates one agent's files for the current boot.
type Store struct {
	stateDir, runDir string
	current          string // identifies the boot; empty: unknown
	boot             string // its name; see nameBoot
}

// In returns the files in the given directories.
func In(stateDir, runDir string) Store {
	m := Store{stateDir: stateDir, runDir: runDir, current: currentBoot()}
	m.boot = m.nameBoot()
	return m
}

// Epoch returns an instance's epoch file.
func (m Store) Epoch(instance string) EpochFile {
	return EpochFile{path: filepath.Join(m.stateDir, instance+agentfile.Epoch)}
}

// Mark returns an instance's mark file.
func (m Store) Mark(instance string) MarkFile {
	return MarkFile{path: filepath.Join(m.runDir, instance+agentfile.Mark), boot: m.boot}
}

// Held returns the path of the file that exists while an instance's PgBouncer may be paused.
func (m Store) Held(instance string) string {
	return filepath.Join(m.stateDir, instance+agentfile.Held)
}

// VirtualIPs returns the path of the file with the virtual IPs of an instance's pair.
func (m Store) VirtualIPs(instance string) string {
	return filepath.Join(m.stateDir, instance+agentfile.VirtualIPs)
}

// Lock excludes a second agent: two loops with one epoch file would make conflicting promises.
func (m Store) Lock() (*os.File, error) { return filesys.Lock(m.lockPath()) }

// InUse reports whether an agent is running.
func (m Store) InUse() bool { return filesys.IsLocked(m.lockPath()) }

func (m Store) lockPath() string { return filepath.Join(m.stateDir, agentfile.Lock) }

// AgentID reads or creates the state directory's ID, which distinguishes two agents that claim the same host.
// An empty file gets a new ID, which the witness accepts once the former one has stopped reporting.
func (m Store) AgentID() (string, error) {
	path := filepath.Join(m.stateDir, agentfile.AgentID)
	raw, err := os.ReadFile(path)
	if id := trimLine(raw); err == nil && id != "" {
		return id, nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read agent id: %w", err)
	}
	id := rand.Text()
	if err := filesys.Replace(path, []byte(id+"\n"), true); err != nil {
		return "", fmt.Errorf("write agent id: %w", err)
	}
	return id, nil
}

// trimLine returns the text of a one-line file. A crash can leave zeros in place of the content.
func trimLine(raw []byte) string { return strings.Trim(string(raw), "\x00 \t\r\n") }
