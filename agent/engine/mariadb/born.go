//go:build linux

package mariadb

import (
	"encoding/hex"
	"os"
)

// bornID identifies data that no agent has assigned an ID yet. It uses the UUID in Aria's control file, which is
// generated at initialization and shared by every copy of the files.
func (e *Engine) bornID() string {
	const from, to = 4, 20
	head, err := os.ReadFile(e.path("aria_log_control"))
	if err != nil || len(head) < to {
		return ""
	}
	return "mariadb-" + hex.EncodeToString(head[from:to])
}
