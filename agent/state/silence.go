package state

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/safefile"
)

// Silence is that of a host whose plug a drill has pulled. It has an end in any case, and is void in another boot.
type Silence struct {
	Drill string       `json:"drill"`
	Until hold.Instant `json:"until_boottime_ns"`
}

// SilenceFile remembers a silence, so that an agent which is started again goes on with it, and comes back from each
// drill's only once.
type SilenceFile struct{ path, boot string }

// Silence is an instance's.
func (m Memory) Silence(instance string) SilenceFile {
	return SilenceFile{path: filepath.Join(m.runDir, instance+".silence"), boot: m.boot}
}

type storedSilence struct {
	Boot string `json:"boot"`
	Silence
}

// Load returns the last silence of this boot, which may be over, or none.
func (f SilenceFile) Load() Silence {
	raw, err := safefile.Read(f.path)
	var s storedSilence
	if err != nil || json.Unmarshal(raw, &s) != nil || f.boot == "" || s.Boot != f.boot {
		return Silence{}
	}
	return s.Silence
}

// Write is done before the host falls silent.
func (f SilenceFile) Write(s Silence) error {
	raw, err := json.Marshal(storedSilence{Boot: f.boot, Silence: s})
	if err == nil {
		err = safefile.Replace(f.path, raw, false)
	}
	if err != nil {
		return fmt.Errorf("remember that this host is to be silent: %w", err)
	}
	return nil
}
