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

// IsUntested reports whether a version is newer than the last series that the tests run on.
func (v Version) IsUntested() bool { return Version{11, 8}.IsOlderSeries(v) }

// Check fails unless the engine supports v. allowed is the untested series that the administrator accepts, if any.
//
// The server must truncate unacknowledged transactions from the binlog on request rather than at every start. Each
// series gained that in a different release. 11.0 to 11.3 are no longer maintained.
func (v Version) Check(allowed string) error {
	least := map[string]int{"10.11": 11, "11.4": 5}
	maintained := v.Series() == "10.11" || !v.IsOlderSeries(Version{11, 4})
	switch {
	case !maintained || v[2] < least[v.Series()]:
		return fmt.Errorf("MariaDB %v may lose commits that were acknowledged; install 10.11 (10.11.11 or later) or 11.8", v)
	case v.IsUntested() && v.Series() != allowed:
		return fmt.Errorf("MariaDB %v is a major version that this agent has not been tested with; install 10.11 or 11.8, "+
			"or accept the risk with allow_untested_version: %q", v, v.Series())
	}
	return nil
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

// CheckVersion returns the version in a running server's version string, and fails unless it is supported.
func (in *Instance) CheckVersion(text string) (Version, error) {
	v, err := ParseVersion(text)
	if err != nil {
		return Version{}, err
	}
	return v, v.Check(in.cfg.AllowUntestedVersion)
}

// CheckSupported fails unless the engine supports a server of version v with the options in its files.
func (in *Instance) CheckSupported(v Version, files map[string]string) error {
	if name := in.LayoutFor(files).Options["binlog_storage_engine"]; name != "" {
		return fmt.Errorf("binlog_storage_engine = %s keeps the binlog in a format that the agent cannot read; remove the "+
			"option", name)
	}
	return v.Check(in.cfg.AllowUntestedVersion)
}
