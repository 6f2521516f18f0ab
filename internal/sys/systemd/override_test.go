package systemd

import (
	"os"
	"path/filepath"
	"strings"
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

func TestEarlierDropInGetsRestartNo(t *testing.T) {
	dir, o := t.TempDir(), RefuseStart("db.service", "DB")
	name := filepath.Join(dir, "db.service.d", "witness-agent-paired.conf")
	if err := os.Mkdir(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}
	earlier := "# Written by witness-agent, which removes it when the database leaves its pair.\n" + o.Text
	if err := os.WriteFile(name, []byte(earlier), 0o644); err != nil {
		t.Fatal(err)
	}
	changed, err := writeOverrides(dir, []Override{o}, true)
	if text, _ := os.ReadFile(name); !changed || !strings.Contains(string(text), "[Service]\nRestart=no\n") {
		t.Errorf("changed %v, error %v:\n%s", changed, err, text)
	}
}
