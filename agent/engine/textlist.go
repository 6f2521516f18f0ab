package engine

import (
	"fmt"
	"strings"
)

// This file shortens lists for warnings and errors, because the size of a report is limited.

// JoinFew joins the first five names and counts the rest.
func JoinFew(names []string) string {
	const shown = 5
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
