package filesys

import (
	"path/filepath"
	"strings"
)

// IsWithin reports whether path is dir or below it.
func IsWithin(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}

// GlobEscape returns a glob pattern that matches only name.
func GlobEscape(name string) string {
	return strings.NewReplacer(`*`, `\*`, `?`, `\?`, `[`, `\[`, `\`, `\\`).Replace(name)
}
