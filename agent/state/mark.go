package state

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// MarkFile stores the write lease's expiry for the next agent process (rule R10: a timed fence left by the
// previous process may run to its end). It need not survive a host crash, because the database process does not
// either. It is invalid in another boot, which has another clock, database process or fence.
type MarkFile struct {
	path string
	boot string
}

type storedMark struct {
	Boot    string         `json:"boot"`
	Epoch   protocol.Epoch `json:"epoch"`
	Until   lease.Instant  `json:"until_boottime_ns"`
	Endless bool           `json:"endless"`
}

// Load returns the mark of this boot, or none.
func (m MarkFile) Load() lease.Mark {
	raw, err := filesys.Read(m.path)
	if err != nil {
		return lease.Mark{}
	}
	var s storedMark
	if json.Unmarshal(raw, &s) != nil || !sameBoot(s.Boot, m.boot) {
		return lease.Mark{}
	}
	return lease.Mark{Epoch: s.Epoch, Until: s.Until, Endless: s.Endless}
}

// Write must precede the renewal of the fence. A mark may expire before the fence, never after it.
func (m MarkFile) Write(r lease.Renew) error {
	raw, err := json.Marshal(storedMark{Boot: m.boot, Epoch: r.Epoch, Until: r.Until, Endless: r.Endless})
	if err != nil {
		return fmt.Errorf("encode mark: %w", err)
	}
	if err := filesys.Replace(m.path, raw, false); err != nil {
		return fmt.Errorf("write mark: %w", err)
	}
	return nil
}

// Clear records that there is no write lease.
func (m MarkFile) Clear() error {
	if err := filesys.Remove(m.path); err != nil {
		return fmt.Errorf("clear mark: %w", err)
	}
	return nil
}

// stoppedPath returns the file that records a manual stop of the database during this boot.
func (m MarkFile) stoppedPath() string {
	return strings.TrimSuffix(m.path, agentfile.Mark) + agentfile.Stopped
}

// WasStopped reports whether the previous agent process recorded a manual stop of the database.
func (m MarkFile) WasStopped() bool { return m.hasFlag(m.stoppedPath()) }

// NoteStopped records or clears a manual stop.
func (m MarkFile) NoteStopped(is bool) error { return m.setFlag(m.stoppedPath(), is) }

func (m MarkFile) answeredPath() string {
	return strings.TrimSuffix(m.path, agentfile.Mark) + agentfile.Answered
}

// WasAnswered reports whether the witness has answered an earlier agent process during this boot (rule R22).
func (m MarkFile) WasAnswered() bool { return m.hasFlag(m.answeredPath()) }

// NoteAnswered records or clears that the witness has answered.
func (m MarkFile) NoteAnswered(is bool) error { return m.setFlag(m.answeredPath(), is) }

// hasFlag reports whether setFlag has set a flag during this boot.
func (m MarkFile) hasFlag(path string) bool {
	raw, err := filesys.Read(path)
	return err == nil && sameBoot(string(raw), m.boot)
}

func (m MarkFile) setFlag(path string, is bool) error {
	if is {
		return filesys.Replace(path, []byte(m.boot), false)
	}
	return filesys.Remove(path)
}
