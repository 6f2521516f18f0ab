package main

import (
	"slices"
	"strconv"
	"time"
)

// suite is one layer of the protocol's tests. The -rings flag selects suites by name.
type suite struct {
	number int
	name   string
	pkg    string // the package to build; empty means the unit tests of the mutated package
	test   bool
	// quick holds the arguments of the default run, and deep those of the nightly runs (-all).
	quick []string
	deep  [][]string
	// timeout stops a run that hangs. A test binary also has its own timeout, which normally expires first.
	timeout time.Duration
}

// countsAsCatch reports whether a failure of this suite counts as catching a mutant. Unit tests are informational.
func (s suite) countsAsCatch() bool { return s.number > 0 }

// Suite names.
const (
	unitSuite     = "unit"
	modelSuite    = "model"
	simSuite      = "sim"
	scenarioSuite = "scenarios"
	wholeSuite    = "whole"
	clusterSuite  = "cluster"
	postgresSuite = "postgres"
	agentSuite    = "agent"
	leaseSuite    = "hold"
)

const (
	randomFaults = "^TestRandom(Site)?Faults$" // the tests that the sim suite runs
	// slowTests matches the random tests that would take most of the time of the scenarios suite.
	slowTests = "^Test(Explore|RandomLosses|CampaignsAndDrills)$"
)

func simArgs(seeds int) []string {
	return []string{"-test.run=" + randomFaults, "-seeds=" + strconv.Itoa(seeds), "-test.cpu=1", "-test.timeout=1h",
		"-test.failfast", "-first=" + strconv.Itoa(firstSeed)}
}

func allSuites() []suite {
	unit := []string{"-test.failfast", "-test.timeout=5m"}
	scenario := []string{"-test.skip=" + randomFaults + "|" + slowTests, "-test.failfast", "-test.timeout=3m"}
	whole := []string{"-test.failfast", "-test.timeout=5m"}
	short := append([]string{"-test.skip=^(TestHours|TestHundredsOfPairs)$"}, whole...)
	engine := append([]string{"-test.run=" + postgresTests}, unit...)
	return []suite{
		{number: 0, name: unitSuite, test: true, quick: unit, deep: [][]string{unit}, timeout: 6 * time.Minute},
		{number: 1, name: modelSuite, pkg: "./test/sim/model", timeout: 90 * time.Minute,
			quick: []string{"-family=all", "-states=100000", "-workers=1"},
			deep:  [][]string{{"-states=300000", "-workers=1"}}},
		{number: 2, name: simSuite, pkg: "./test/sim/protocol", test: true, timeout: 60 * time.Minute,
			quick: simArgs(quickSeeds), deep: [][]string{simArgs(4000)}},
		{number: 3, name: scenarioSuite, pkg: "./test/sim/protocol", test: true, timeout: 4 * time.Minute,
			quick: scenario, deep: [][]string{scenario}},
		{number: 4, name: wholeSuite, pkg: "./test/sim/whole", test: true, timeout: 6 * time.Minute,
			quick: short, deep: [][]string{whole}},
		{number: 5, name: clusterSuite, pkg: "./witnessd/cluster", test: true, timeout: 6 * time.Minute,
			quick: unit, deep: [][]string{unit}},
		{number: 6, name: agentSuite, pkg: "./agent", test: true, timeout: 6 * time.Minute,
			quick: unit, deep: [][]string{unit}},
		{number: 7, name: postgresSuite, pkg: "./" + postgresDir, test: true, timeout: 6 * time.Minute,
			quick: engine, deep: [][]string{engine}},
		{number: 8, name: leaseSuite, pkg: "./agent/lease", test: true, timeout: 6 * time.Minute,
			quick: unit, deep: [][]string{unit}},
	}
}

const (
	// quickSeeds sets the number of random schedules in the default run.
	quickSeeds = 800
	// firstSeed is beyond the seeds that the scenarios suite plays.
	firstSeed = 1001
	// extraBatches is how often a random test that has missed its mutant is repeated with other seeds.
	extraBatches = 4
)

func suiteNames() []string {
	var names []string
	for _, s := range allSuites() {
		names = append(names, s.name)
	}
	return names
}

func findSuite(name string) suite {
	all := allSuites()
	return all[slices.IndexFunc(all, func(s suite) bool { return s.name == name })]
}

// command is one invocation of a suite.
type command struct {
	suite string
	args  []string
}

func (c command) equal(o command) bool { return c.suite == o.suite && slices.Equal(c.args, o.args) }

// withFurtherSeeds returns the command, followed by its repetitions if it is a random test of the simulation. Any
// change can shift what a seed draws, so a catch must not depend on one batch.
func (c command) withFurtherSeeds() []command {
	list := []command{c}
	for n := 1; c.suite == simSuite && n <= extraBatches; n++ {
		first := "-first=" + strconv.Itoa(firstSeed+n*quickSeeds) // overrides the earlier flag
		list = append(list, command{suite: c.suite, args: append(slices.Clone(c.args), first)})
	}
	return list
}

// sim returns the command that runs the random schedules of faults.
func sim() command {
	return command{suite: simSuite, args: findSuite(simSuite).quick}
}

// random returns the command that runs another random test of test/sim/protocol.
func random(name string) command {
	return command{suite: simSuite, args: append([]string{"-test.run=^" + name + "$"}, simArgs(quickSeeds)[1:]...)}
}

// scenario returns the command that runs one test of test/sim/protocol.
func scenario(name string) command { return singleTest(scenarioSuite, name) }

// whole returns the command that runs one test of test/sim/whole.
func whole(name string) command { return singleTest(wholeSuite, name) }

// cluster returns the command that runs one test of the model of corosync clusters.
func cluster(name string) command { return singleTest(clusterSuite, name) }

func singleTest(suiteName, name string) command {
	args := append([]string{"-test.run=^" + name + "$"}, findSuite(suiteName).quick...)
	return command{suite: suiteName, args: args}
}
