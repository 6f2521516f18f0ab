//go:build unix

package state

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Incarnation identifies this boot of this machine (rule R17). It survives an agent restart. A clone has another
// boot, or else another state directory. [Store.Lock] excludes a second agent with the same boot and directory.
func (m Store) Incarnation() (string, error) {
	m.saveBootName()
	if m.boot == "" {
		return rand.Text(), nil // every start counts as a reboot, which is safe
	}
	var dir unix.Stat_t
	if err := unix.Stat(m.stateDir, &dir); err != nil {
		return "", fmt.Errorf("identify state directory %s: %w", m.stateDir, err)
	}
	salt, _ := filesys.Read(m.saltPath()) // exists only after RenewIncarnation
	return hashHex(fmt.Appendf(nil, "%s %d %d%s", m.boot, dir.Dev, dir.Ino, salt))[:16], nil
}

// RenewIncarnation gives the next agent process another incarnation, as a boot would (rule R31).
func (m Store) RenewIncarnation() error {
	return filesys.Replace(m.saltPath(), []byte(rand.Text()), false)
}

func (m Store) saltPath() string { return filepath.Join(m.runDir, agentfile.IncarnationSalt) }

// saveBootName makes the result of nameBoot final, because its evidence depends on the wall clock and on files that
// come and go. After a failure the next agent process weighs the evidence again.
func (m Store) saveBootName() {
	if _, err := os.Stat(m.bootNamePath()); err != nil && m.current != "" {
		_ = filesys.Replace(m.bootNamePath(), []byte(m.current+" "+m.boot), false)
	}
}
