//go:build linux

package filesys

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// MountPoints returns the mount points of all mounted file systems. A database does not start without them, and procfs
// gives up the whole table for one mount whose source is "-" or whose line exceeds 64 KiB.
func MountPoints() ([]string, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, fmt.Errorf("list mounted file systems: %w", err)
	}
	var found []string
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 4 {
			found = append(found, unescapeMount(fields[4]))
		}
	}
	return found, nil
}

// unescapeMount decodes the escaped white space in fstab and the kernel's mount table.
func unescapeMount(name string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(name)
}

// MountOf returns the mount point that contains a directory.
func MountOf(dir string, mounted []string) string {
	best := "/"
	for _, mount := range mounted {
		if IsWithin(mount, dir) && len(mount) > len(best) {
			best = mount
		}
	}
	return best
}

// PromisedMounts maps each mount point in fstab or a systemd unit to the file that declares it.
func PromisedMounts(fstab, units string) map[string]string {
	found := map[string]string{}
	text, _ := os.ReadFile(fstab) // A machine may have none.
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 2 && strings.HasPrefix(fields[1], "/") {
			found[unescapeMount(fields[1])] = fstab
		}
	}
	files, _ := filepath.Glob(units + "/*.mount")
	for _, file := range files {
		text, _ := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			if where, ok := strings.CutPrefix(strings.TrimSpace(line), "Where="); ok {
				found[where] = file
			}
		}
	}
	return found
}
