package systemd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCondition: a unit that starts at boot gets a condition, once.
func TestCondition(t *testing.T) {
	c := Condition{Dir: t.TempDir(), Unit: "db.service", Data: "/data/VERSION", Managed: "/data/managed"}
	if c.Lacking() {
		t.Error("a disabled unit starts")
	}
	wants := filepath.Join(c.Dir, "multi-user.target.wants")
	if err := os.Mkdir(wants, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/usr/lib/systemd/system/"+c.Unit, filepath.Join(wants, c.Unit)); err != nil {
		t.Fatal(err)
	}
	if !c.Lacking() {
		t.Error("an enabled unit is not found")
	}
	if err := c.Add(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(c.Dir, "db.service.d", "witness-agent.conf"))
	if err != nil || c.Lacking() || !strings.Contains(string(text), "ConditionPathExists=!/data/managed\n") {
		t.Errorf("the condition is\n%s (%v)", text, err)
	}
}
