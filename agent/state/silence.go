package state

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Silence is a host outage that a drill simulates. It always expires, and is invalid after a reboot.
type Silence struct {
	Drill string        `json:"drill"`
	Until lease.Instant `json:"until_boottime_ns"`
}

// SilenceFile stores a Silence, so that a restarted agent continues it and never repeats it.
type SilenceFile struct{ path, boot string }

// Silence returns an instance's SilenceFile.
func (m Store) Silence(instance string) SilenceFile {
	return SilenceFile{path: filepath.Join(m.runDir, instance+agentfile.Silence), boot: m.boot}
}

type storedSilence struct {
	Boot string `json:"boot"`
	Silence
}

// Load returns the last silence of this boot, which may be over, or none.
func (f SilenceFile) Load() Silence {
	raw, err := filesys.Read(f.path)
	var s storedSilence
	if err != nil || json.Unmarshal(raw, &s) != nil || !sameBoot(s.Boot, f.boot) {
		return Silence{}
	}
	return s.Silence
}

// Write must precede the simulated outage.
func (f SilenceFile) Write(s Silence) error {
	raw, err := json.Marshal(storedSilence{Boot: f.boot, Silence: s})
	if err == nil {
		err = filesys.Replace(f.path, raw, false)
	}
	if err != nil {
		return fmt.Errorf("save the drill's simulated outage: %w", err)
	}
	return nil
}
