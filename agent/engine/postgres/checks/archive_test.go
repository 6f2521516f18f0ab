//go:build linux

package checks

import (
	"strings"
	"testing"
	"time"
)

func TestArchiveState(t *testing.T) {
	const mb = 1 << 20
	for want, a := range map[string]archiveState{
		"": {files: 3, oldest: 10 * time.Second, segment: 16 * mb},
		"archiving hangs, or does not keep up; 3 files (50 MB) wait, the oldest for 2m0s.": {
			files: 3, oldest: 2 * time.Minute, segment: 16 * mb,
		},
	} {
		if got := a.warning(); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q", got)
		}
	}
}
