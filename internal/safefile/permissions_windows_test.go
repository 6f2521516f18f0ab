package safefile

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/windows"
)

// TestCloseTo: every user may read what is made in ProgramData, and nobody may read keys.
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
		// Wine takes a list and gives back what the file's mode says.
		if wine := windows.NewLazySystemDLL("ntdll.dll").NewProc("wine_get_version").Find() == nil; open && !wine {
			t.Errorf("open to every user after it was closed for %q", account)
		}
	}
	if err := closeTo(dir, "nobody of this name"); err == nil {
		t.Error("an account that is not there was found")
	}
}
