package state

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/safefile"
)

func (m Store) duplicatePath() string { return filepath.Join(m.stateDir, "duplicate") }

// IsCopyOf reports whether this machine was found to be a copy of the host (rule R17). A machine that has been given a
// name of its own since is none.
func (m Store) IsCopyOf(host string) bool {
	raw, err := safefile.Read(m.duplicatePath())
	return err == nil && strings.TrimSpace(string(raw)) == host
}

// MarkCopyOf saves that finding.
func (m Store) MarkCopyOf(host string) error {
	if err := safefile.Replace(m.duplicatePath(), []byte(host+"\n"), true); err != nil {
		return fmt.Errorf("save that this machine is a copy of host %s: %w", host, err)
	}
	return nil
}
