//go:build linux

package datadir

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// StartSettings remembers the settings with which this host's server last worked. A setting or key that fails only in
// recovery has the same outcome as a damaged copy, so such a failure counts against the copy only if none has changed.
// The zero value is ready to use. It is not safe for concurrent use.
type StartSettings struct {
	file string
	// unproved has the fingerprints of the last start's settings, by name, until that server has worked.
	unproved map[string]string
}

// logSetting matches the settings of either engine that say what is logged, and where. They cannot fail a recovery.
var logSetting = regexp.MustCompile(`^(log_|logging_|syslog_|general_log|slow_query_|lc_messages$)`)

// NoteStart notes the settings of a server that is about to start. file keeps those that have worked; "" keeps none.
func (s *StartSettings) NoteStart(file string, settings map[string]string) {
	s.file = file
	s.unproved = map[string]string{}
	for name, value := range settings {
		if !logSetting.MatchString(name) {
			s.unproved[name] = hostdiff.Fingerprint(name, []byte(value)) // A value may be a secret.
		}
	}
}

// RecordSuccess records that the server has worked. Only the first call after a start touches the disk.
func (s *StartSettings) RecordSuccess(log *slog.Logger) {
	proved := s.unproved
	s.unproved = nil
	if proved == nil || s.file == "" {
		return
	}
	text, err := json.Marshal(proved)
	if err == nil {
		err = filesys.Replace(s.file, text, false)
	}
	if err != nil {
		log.Warn("cannot record the settings with which the server works", slog.Any("error", err))
	}
}

// CheckUnchanged fails if the last start had other settings than the last one that worked. Without a record it passes:
// otherwise a server that fails at its first start by the agent would never be repaired. listSessionSettings returns
// the names of those that a session can set for itself, on which no recovery depends.
func (s *StartSettings) CheckUnchanged(listSessionSettings func() []string) error {
	var proved map[string]string
	text, _ := os.ReadFile(s.file) // An unreadable record counts as none.
	hasRecord := json.Unmarshal(text, &proved) == nil && proved != nil
	if !hasRecord || s.unproved == nil || maps.Equal(proved, s.unproved) {
		return nil
	}
	changed := maps.Clone(proved)
	maps.Copy(changed, s.unproved)
	maps.DeleteFunc(changed, func(name, _ string) bool { return proved[name] == s.unproved[name] })
	for _, name := range listSessionSettings() {
		delete(changed, name)
	}
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("%s changed on this host since its server last worked, so undo that or, if the change is right, "+
		"run witnessctl pair reclone", engine.JoinFew(slices.Sorted(maps.Keys(changed))))
}
