//go:build linux

package postgres

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/postgrestest"
)

// everyVersion selects the tests that exercise every engine operation, and thus the differences between versions.
var everyVersion = []string{"TestLife", "TestExits", "TestSharedArchive", "TestHandOver", "TestLowerSettings",
	"TestRecoveryTargetLeft", "TestLetGo", "TestStartByHand", "TestLogicalConsumers"}

// TestVersions runs a few tests with each supported PostgreSQL version other than the installed one. With
// POSTGRES_MAJOR=17, all tests of the package run with that version.
func TestVersions(t *testing.T) {
	startLongTest(t)
	if os.Getenv(postgrestest.MajorVariable) != "" {
		t.Log("these tests run with one version")
		return
	}
	installed, err := postgrestest.Major(postgrestest.Require(t))
	check(t, err)
	for _, major := range postgrestest.OtherVersions() {
		if major == installed {
			continue
		}
		t.Run(major, func(t *testing.T) {
			t.Parallel()
			postgrestest.RequireMajor(t, major)
			test := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.parallel=2",
				"-test.run=^("+strings.Join(everyVersion, "|")+")$")
			test.Env = append(os.Environ(), postgrestest.MajorVariable+"="+major)
			out, err := test.CombinedOutput()
			if err != nil || strings.Count(string(out), "\n--- PASS") != len(everyVersion) {
				t.Errorf("with PostgreSQL %s: %v\n%s", major, err, out)
			}
		})
	}
}
