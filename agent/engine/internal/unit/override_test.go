package unit

import (
	"path/filepath"
	"testing"
)

// Each change costs a reload of systemd, so a start of the agent that finds the files right must report none.
func TestWriteOverrides(t *testing.T) {
	dir := t.TempDir()
	one := Override{Unit: "db.service", Name: "-one", Text: "[Unit]\n"}
	two := Override{Unit: "db.service", Name: "-two", Text: "[Unit]\n"}
	upgraded := Override{Unit: "db.service", Name: "-one", Text: "[Service]\n"}
	for n, step := range []struct {
		override         Override
		install, changed bool
		files            int
	}{
		{one, false, false, 0},
		{one, true, true, 1},
		{one, true, false, 1},
		{upgraded, true, true, 1},
		{two, true, true, 2},
		{one, false, true, 1},
		{one, false, false, 1},
	} {
		changed, err := writeOverrides(dir, []Override{step.override}, step.install)
		files, _ := filepath.Glob(filepath.Join(dir, "db.service.d", "*.conf"))
		if err != nil || changed != step.changed || len(files) != step.files {
			t.Errorf("step %d: changed %v, files %v, error %v", n, changed, files, err)
		}
	}
}
