package state

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

func (m Store) duplicatePath() string { return filepath.Join(m.stateDir, agentfile.Duplicate) }

// IsCopyOf reports whether this machine was found to be a clone of the host (rule R17). It returns false once the
// machine has been given its own host name. A file that is unreadable, empty or cut short may have named this host.
func (m Store) IsCopyOf(host string) bool {
	raw, err := filesys.Read(m.duplicatePath())
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist)
	}
	name := trimLine(raw)
	complete := strings.HasSuffix(string(raw), "\n")
	return name == host || (!complete && strings.HasPrefix(host, name))
}

// MarkCopyOf records that this machine is a clone of the host.
func (m Store) MarkCopyOf(host string) error {
	if err := filesys.Replace(m.duplicatePath(), []byte(host+"\n"), true); err != nil {
		return fmt.Errorf("record that this machine is a copy of host %s: %w", host, err)
	}
	return nil
}
