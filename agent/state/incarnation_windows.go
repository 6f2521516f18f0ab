package state

import (
	"crypto/rand"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Incarnation identifies this boot of this machine (rule R17). It survives an agent restart. Windows has only a
// boot counter, which is equal on two clones of one image, so the agent generates a random value once per boot.
func (m Store) Incarnation() (string, error) {
	path := filepath.Join(m.runDir, agentfile.Incarnation)
	prefix := m.boot + "\n"
	raw, _ := filesys.Read(path)
	if id, ok := strings.CutPrefix(string(raw), prefix); ok && id != "" {
		return id, nil
	}
	id := rand.Text()
	_ = filesys.Replace(path, []byte(prefix+id), false) // on failure the next start counts as a reboot, which is safe
	return id, nil
}

// RenewIncarnation gives the next agent process another incarnation, as a boot would (rule R31).
func (m Store) RenewIncarnation() error {
	return filesys.Remove(filepath.Join(m.runDir, agentfile.Incarnation))
}
