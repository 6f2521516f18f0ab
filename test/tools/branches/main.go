// Branches lists the branches of the deciding code that no seed of the simulation reaches, each with the first test
// that does. The simulation's invariants prove nothing about them.
//
//	branches [-seeds N]
//
// The exit code is 1 if a branch is reached by no test either: add one, or delete the branch.
package main

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/test/need"
)

const (
	module      = "github.com/witnessd/witnessd/"
	measured    = "./witnessd/pair,./agent/lease"
	simulation  = "test/sim/protocol"
	randomTests = "^Test(Explore|Random.*|.*Predictions|CampaignsAndDrills|SafeDrains|AdviceAfterLosses|StatedLosses)$"
)

// testPackages are searched in this order, the closest to the code first.
var testPackages = []string{"witnessd/pair", "agent/lease", simulation, "witnessd/leader", "agent"}

func main() {
	seeds := flag.Int("seeds", 300, "as for the tests of "+simulation)
	flag.Parse()
	branches, err := findUnsimulated(*seeds)
	if err != nil {
		fmt.Fprintln(os.Stderr, "branches:", err)
		os.Exit(2)
	}
	if untested := branches.print(os.Stdout); untested > 0 {
		os.Exit(1)
	}
}

func findUnsimulated(seeds int) (unsimulated, error) {
	dir, err := os.MkdirTemp("", "branches")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	build := []string{"test", "-c", "-vet=off", "-coverpkg=" + measured, "-o", dir}
	for _, pkg := range testPackages {
		build = append(build, "./"+pkg)
	}
	if _, err := runIn(".", "go", build...); err != nil {
		return nil, err
	}
	simulated, err := measure(dir, simulation, randomTests, "-seeds", strconv.Itoa(seeds))
	if err != nil {
		return nil, err
	}
	branches := listUnsimulated(simulated)
	for _, pkg := range testPackages {
		tests, err := runIn(pkg, testBinary(dir, pkg), "-test.list", "^Test")
		if err != nil {
			return nil, err
		}
		for test := range strings.FieldsSeq(tests) {
			if !strings.HasPrefix(test, "Test") {
				continue
			}
			reached, err := measure(dir, pkg, "^"+test+"$", "-test.skip", randomTests)
			if err != nil {
				return nil, err
			}
			branches.credit(reached, pkg+" "+test)
		}
	}
	return branches, nil
}

func testBinary(dir, pkg string) string { return filepath.Join(dir, filepath.Base(pkg)+".test") }

// measure runs some tests of a package, and returns their coverage profile.
func measure(dir, pkg, tests string, flags ...string) (string, error) {
	file := filepath.Join(dir, "profile")
	flags = append(flags, "-test.run", tests, "-test.coverprofile", file)
	if _, err := runIn(pkg, testBinary(dir, pkg), flags...); err != nil {
		return "", err
	}
	profile, err := os.ReadFile(file)
	return string(profile), err
}

func runIn(dir, program string, args ...string) (string, error) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "RAPID_SEED=1", need.FullVariable+"=1")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("run %v: %w\n%s", cmd, err, out)
	}
	return string(out), nil
}
