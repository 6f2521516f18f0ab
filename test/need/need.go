// Package need declares what a test needs besides Go, and thereby moves it from `make test` to `make e2e`.
// A test that needs only time moves to `make check`; see [Time].
//
// Such a test runs only on request, so that a plain `go test` changes nothing on the machine, even as root. If it is
// requested and a prerequisite is missing, it is skipped with the reason, or fails where the variable CI is set.
// Nothing here installs anything.
package need

import (
	"errors"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

const (
	// Variable names the environment variable that requests the end-to-end tests, with the value 1.
	Variable = "WITNESSD_E2E"
	// OtherTier begins the skip message of [E2E].
	OtherTier = "left to make e2e"
)

// Requested reports whether end-to-end tests run: Variable is 1, or the tests were built with the tag long. Other
// modules, which get here through released test helpers, have no tiers.
func Requested() bool {
	if os.Getenv(Variable) == "1" || IsOtherModule() {
		return true
	}
	info, ok := debug.ReadBuildInfo()
	return ok && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "long")
	})
}

// IsOtherModule reports whether the running program belongs to another project.
func IsOtherModule() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && info.Main.Path != "" && !strings.HasPrefix(info.Main.Path+"/", "github.com/witnessd/witnessd/")
}

// E2E ends the test unless end-to-end tests are requested. The functions below imply it.
func E2E(t testing.TB) {
	t.Helper()
	if !Requested() {
		t.Skip(OtherTier + "; to run it with go test, set " + Variable + "=1")
	}
}

// Found ends the test if err, the result of looking for a prerequisite, is not nil.
func Found(t testing.TB, err error) {
	t.Helper()
	E2E(t)
	switch {
	case err == nil:
	case os.Getenv("CI") != "":
		t.Fatalf("a prerequisite is missing, and CI must not skip: %v", err)
	default:
		t.Skipf("a prerequisite is missing: %v", err)
	}
}

// Root ends the test unless it runs as root. The purpose completes "root, for": "network namespaces".
func Root(t testing.TB, purpose string) {
	t.Helper()
	E2E(t)
	if os.Geteuid() != 0 {
		Found(t, errors.New("root, for "+purpose))
	}
}

// Program returns the path of a program, or ends the test. It also looks in /usr/sbin, which a user's PATH may lack,
// and where `make tools` puts programs that Debian does not package.
func Program(t testing.TB, name string) string {
	t.Helper()
	E2E(t)
	for _, candidate := range []string{name, "/usr/sbin/" + name, "/var/cache/witnessd-tests/bin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path
		}
	}
	Found(t, errors.New("the program "+name+"; run make tools"))
	return ""
}
