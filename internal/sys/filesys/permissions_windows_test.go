package filesys

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/windows"
)

// New files in ProgramData are readable by every user, but keys must not be.
func TestCloseTo(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "witnessd")
	for _, account := range []string{"", "LOCAL SERVICE", ""} {
		if err := closeTo(dir, account); err != nil {
			t.Fatal(err)
		}
		open, err := openToUsers(dir)
		if err != nil {
			t.Fatal(err)
		}
		// Wine accepts an ACL, but reads back one derived from the file's mode.
		if wine := windows.NewLazySystemDLL("ntdll.dll").NewProc("wine_get_version").Find() == nil; open && !wine {
			t.Errorf("still accessible to every user after restricting it to %q", account)
		}
	}
	if err := closeTo(dir, "no such account"); err == nil {
		t.Error("a nonexistent account was found")
	}
}
