//go:build linux

package instance

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// Version is a version of MariaDB.
type Version [3]int

func (v Version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

// Series returns the release series, such as "10.11".
func (v Version) Series() string { return fmt.Sprintf("%d.%d", v[0], v[1]) }

// IsOlderSeries reports whether v belongs to an earlier release series than other.
func (v Version) IsOlderSeries(other Version) bool { return slices.Compare(v[:2], other[:2]) < 0 }

// ParseVersion parses the first version number in text, such as "10.11.19-MariaDB-0+deb12u1".
func ParseVersion(text string) (Version, error) {
	for word := range strings.FieldsSeq(text) {
		word, _, _ = strings.Cut(word, "-")
		var v Version
		if n, err := fmt.Sscanf(word, "%d.%d.%d", &v[0], &v[1], &v[2]); err == nil && n == 3 {
			return v, nil
		}
	}
	return Version{}, fmt.Errorf("no version number in %q", text)
}

// IsSupported reports whether the engine supports v. The server must truncate unacknowledged transactions from the
// binlog on request rather than at every start. Each series gained that in a different release.
func (v Version) IsSupported() bool {
	switch least := map[[2]int]int{{10, 11}: 11, {11, 4}: 5}; {
	case v[0] < 10, v[0] == 10 && v[1] < 11:
		return false
	case v.isUntested():
		return false
	case v[0] == 11 && v[1] < 4:
		return false // These series are no longer maintained.
	default:
		return v[2] >= least[[2]int{v[0], v[1]}]
	}
}

// ProgramVersion returns the version of a MariaDB program.
func (in *Instance) ProgramVersion(ctx context.Context, name string) (Version, error) {
	file, err := FindProgram(in.cfg.BinDir, name)
	if err != nil {
		return Version{}, err
	}
	// mariadb-backup prints its version to standard error.
	out, err := exec.CommandContext(ctx, file, "--version").CombinedOutput()
	if err != nil {
		return Version{}, fmt.Errorf("%s --version: %w: %s", file, err, LastLines(string(out)))
	}
	return ParseVersion(string(out))
}

// UnsupportedError returns the error for an unsupported version.
func (v Version) UnsupportedError() error {
	if v.isUntested() {
		return fmt.Errorf("MariaDB %v is a major version that this agent has not been tested with; install 10.11 or 11.8", v)
	}
	return fmt.Errorf("MariaDB %v may lose commits that were acknowledged; install 10.11 (10.11.11 or later) or 11.8", v)
}

// isUntested reports whether a version is newer than the last series that the tests run on.
func (v Version) isUntested() bool { return v[0] > 11 || v[0] == 11 && v[1] > 8 }

// CheckVersion fails unless a running server's version string is supported.
func CheckVersion(text string) error {
	v, err := ParseVersion(text)
	if err == nil && !v.IsSupported() {
		return v.UnsupportedError()
	}
	return err
}
