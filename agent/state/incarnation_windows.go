package state

import (
	"crypto/rand"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/safefile"
)

// Incarnation identifies this boot of this machine (rule R17). A restart of the agent keeps it. Windows only counts its
// boots, and two copies of one image count alike, so the agent draws a random value once in each boot.
func (m Store) Incarnation() (string, error) {
	path, prefix := filepath.Join(m.runDir, "incarnation"), m.boot+"\n"
	raw, _ := safefile.Read(path)
	if id, ok := strings.CutPrefix(string(raw), prefix); ok && id != "" {
		return id, nil
	}
	id := rand.Text()
	_ = safefile.Replace(path, []byte(prefix+id), false) // on failure the next start counts as a reboot, which is safe
	return id, nil
}
