//go:build linux

package mariadb

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// version is a version of MariaDB.
type version [3]int

func (v version) String() string { return fmt.Sprintf("%d.%d.%d", v[0], v[1], v[2]) }

// parseVersion parses the first version number in text, such as "10.11.19-MariaDB-0+deb12u1".
func parseVersion(text string) (version, error) {
	for word := range strings.FieldsSeq(text) {
		word, _, _ = strings.Cut(word, "-")
		var v version
		if n, err := fmt.Sscanf(word, "%d.%d.%d", &v[0], &v[1], &v[2]); err == nil && n == 3 {
			return v, nil
		}
	}
	return version{}, fmt.Errorf("no version number in %q", text)
}

// fits reports whether the engine supports v. The server must truncate unacknowledged transactions from the binlog
// on request rather than at every start. Each series gained that in a different release.
func (v version) fits() bool {
	switch least := map[[2]int]int{{10, 11}: 11, {11, 4}: 5}; {
	case v[0] < 10, v[0] == 10 && v[1] < 11:
		return false
	case v.untested():
		return false
	case v[0] == 11 && v[1] < 4:
		return false // These series are no longer maintained.
	default:
		return v[2] >= least[[2]int{v[0], v[1]}]
	}
}

// programVersion returns the version of a MariaDB program.
func (e *Engine) programVersion(ctx context.Context, name string) (version, error) {
	file, err := e.program(name)
	if err != nil {
		return version{}, err
	}
	// mariadb-backup prints its version to standard error.
	out, err := exec.CommandContext(ctx, file, "--version").CombinedOutput()
	if err != nil {
		return version{}, fmt.Errorf("%s --version: %w: %s", file, err, lastLines(string(out)))
	}
	return parseVersion(string(out))
}

// unfit returns the error for an unsupported version.
func (v version) unfit() error {
	if v.untested() {
		return fmt.Errorf("MariaDB %v is a major version that this agent has not been tested with; install 10.11 or 11.8", v)
	}
	return fmt.Errorf("MariaDB %v may lose commits that were acknowledged; install 10.11 (10.11.11 or later) or 11.8", v)
}

// untested reports whether a version is newer than the last series that the tests run on.
func (v version) untested() bool { return v[0] > 11 || v[0] == 11 && v[1] > 8 }

// checkVersion fails unless a running server's version string is supported.
func checkVersion(text string) error {
	v, err := parseVersion(text)
	if err == nil && !v.fits() {
		return v.unfit()
	}
	return err
}
