package state

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/internal/safefile"
)

// MarkFile remembers until when clients may be in, for the next start of the agent (rule R10: a timed fence
// left by the former start may run to its end). It need not survive a crash of the host, because the
// database does not either; it is void in another boot, whose clock starts anew.
type MarkFile struct {
	path string
	boot string
}

type storedMark struct {
	Boot    string       `json:"boot"`
	Epoch   hold.Epoch   `json:"epoch"`
	Until   hold.Instant `json:"until_boottime_ns"`
	Endless bool         `json:"endless"`
}

// Load returns the mark of this boot, or none.
func (m MarkFile) Load() hold.Mark {
	raw, err := safefile.Read(m.path)
	if err != nil {
		return hold.Mark{}
	}
	var s storedMark
	if json.Unmarshal(raw, &s) != nil || m.boot == "" || s.Boot != m.boot {
		return hold.Mark{}
	}
	return hold.Mark{Epoch: s.Epoch, Until: s.Until, Endless: s.Endless}
}

// Write is done before the fence is renewed: a mark may end earlier than the fence, never later.
func (m MarkFile) Write(r hold.Renew) error {
	raw, err := json.Marshal(storedMark{Boot: m.boot, Epoch: r.Epoch, Until: r.Until, Endless: r.Endless})
	if err != nil {
		return fmt.Errorf("encode mark: %w", err)
	}
	if err := safefile.Replace(m.path, raw, false); err != nil {
		return fmt.Errorf("write mark: %w", err)
	}
	return nil
}

// Clear says that there is no right.
func (m MarkFile) Clear() error {
	if err := safefile.Remove(m.path); err != nil {
		return fmt.Errorf("clear mark: %w", err)
	}
	return nil
}

// stopped is the file by which the next start of the agent knows, in this boot, that a person has stopped the database.
func (m MarkFile) stopped() string { return strings.TrimSuffix(m.path, ".mark") + ".stopped" }

// WasStopped says whether a person has stopped the database, as far as the former start knew.
func (m MarkFile) WasStopped() bool {
	raw, err := safefile.Read(m.stopped())
	return err == nil && m.boot != "" && string(raw) == m.boot
}

// NoteStopped remembers it, or that somebody has started the database again.
func (m MarkFile) NoteStopped(is bool) error {
	if is {
		return safefile.Replace(m.stopped(), []byte(m.boot), false)
	}
	return safefile.Remove(m.stopped())
}
