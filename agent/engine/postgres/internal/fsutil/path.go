package fsutil

import (
	"path/filepath"
	"strings"
)

func IsWithin(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, "../")
}
