//go:build linux

package pgconf

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// ReadFiles returns the settings in configuration files and their includes. The last value wins.
func ReadFiles(files ...string) map[string]string {
	found := map[string]string{}
	for _, file := range files {
		readConfig(file, found, 0)
	}
	return found
}

// readConfig adds the settings of a file and its includes to found. It skips unreadable files, which the server
// reports.
func readConfig(name string, found map[string]string, depth int) {
	const deepest = 10 // PostgreSQL's own limit.
	text, err := os.ReadFile(name)
	if err != nil || depth > deepest || strings.HasSuffix(name, "/"+RestFile) {
		return // The agent's files are not part of the host's configuration.
	}
	for line := range strings.Lines(string(text)) {
		key, value := ParseLine(line)
		path := value
		if !filepath.IsAbs(path) {
			path = filepath.Join(filepath.Dir(name), path)
		}
		switch key {
		case "":
		case "include", "include_if_exists":
			readConfig(path, found, depth+1)
		case "include_dir":
			files, _ := filepath.Glob(filesys.GlobEscape(path) + "/*.conf") // Sorted, as PostgreSQL reads them.
			for _, file := range files {
				if !strings.HasPrefix(filepath.Base(file), ".") {
					readConfig(file, found, depth+1)
				}
			}
		default:
			found[key] = value
		}
	}
}
