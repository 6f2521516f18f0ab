package state

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Barred determines, with the epoch file, from which other databases a primary's kernel fence bars local programs.
type Barred struct {
	// Confirmed are the hosts that have acknowledged this host as their primary, which it has been up to Epoch.
	Confirmed []string       `json:"confirmed,omitempty"`
	Epoch     protocol.Epoch `json:"epoch,omitempty"`
	Departed  []Departed     `json:"departed,omitempty"` // oldest first
}

// Departed is a host that has left the pair, and may not know it.
type Departed struct {
	Peer  lease.Peer    `json:"peer"`
	Until lease.Instant `json:"until_boottime_ns"` // 0 after a reboot, which resets the clock
}

// BarredFile stores an instance's Barred. It is not part of the epoch file, whose format older agents must read.
type BarredFile struct{ path, boot string }

// Barred returns an instance's BarredFile.
func (m Store) Barred(instance string) BarredFile {
	return BarredFile{path: filepath.Join(m.stateDir, instance+agentfile.Barred), boot: m.boot}
}

type storedBarred struct {
	Boot string `json:"boot"`
	Barred
}

// Load returns the zero value if the file is missing or damaged.
func (f BarredFile) Load() Barred {
	raw, err := filesys.Read(f.path)
	var s storedBarred
	if err != nil || json.Unmarshal(raw, &s) != nil {
		return Barred{}
	}
	if !sameBoot(s.Boot, f.boot) {
		for n := range s.Departed {
			s.Departed[n].Until = 0
		}
	}
	return s.Barred
}

// Write replaces the file, or deletes it if there is nothing to store. It waits for the disk only if hosts have
// departed: a lost confirmation is repeated with the next heartbeat.
func (f BarredFile) Write(b Barred) error {
	if len(b.Confirmed)+len(b.Departed) == 0 {
		return filesys.Remove(f.path)
	}
	raw, err := json.Marshal(storedBarred{Boot: f.boot, Barred: b})
	if err == nil {
		err = filesys.Replace(f.path, raw, len(b.Departed) > 0)
	}
	if err != nil {
		return fmt.Errorf("save the barred hosts: %w", err)
	}
	return nil
}
