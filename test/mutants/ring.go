package main

import (
	"slices"
	"strconv"
	"time"
)

// suite is one layer of the protocol's tests. The -rings flag selects suites by name.
type ring struct {
	number int
	name   string
	pkg    string // the package to build; empty means the unit tests of the mutated package
	test   bool
	// quick holds the arguments of the default run, and deep those of the nightly runs (-all).
	quick []string
	deep  [][]string
	// timeout stops a run that hangs. A test binary also has its own timeout, which normally expires first.
	limit time.Duration
}

// countsAsCatch reports whether a failure of this suite counts as catching a mutant. Unit tests are informational.
func (r ring) counts() bool { return r.number > 0 }

// Suite names.
const (
	unitRing     = "unit"
	modelRing    = "model"
	simRing      = "sim"
	scenarioRing = "scenarios"
	wholeRing    = "whole"
)

const randomFaults = "^TestRandomFaults$" // the test that the sim suite runs

func random(seeds int) []string {
	return []string{"-test.run=" + randomFaults, "-seeds=" + strconv.Itoa(seeds), "-test.cpu=1", "-test.timeout=1h"}
}

func rings() []ring {
	unit := []string{"-test.failfast", "-test.timeout=5m"}
	scenario := []string{"-test.skip=" + randomFaults, "-test.failfast", "-test.timeout=3m"}
	whole := []string{"-test.failfast", "-test.timeout=5m"}
	short := append([]string{"-test.skip=^(TestHours|TestHundredsOfPairs)$"}, whole...)
	return []ring{
		{number: 0, name: unitRing, test: true, quick: unit, deep: [][]string{unit}, limit: 6 * time.Minute},
		{number: 1, name: modelRing, pkg: "./test/model", limit: 90 * time.Minute,
			quick: []string{"-family=all", "-states=100000", "-workers=1"},
			deep:  [][]string{{"-states=300000", "-workers=1"}}},
		{number: 2, name: simRing, pkg: "./test/protocol", test: true, limit: 60 * time.Minute,
			quick: random(quickSeeds), deep: [][]string{random(4000)}},
		{number: 3, name: scenarioRing, pkg: "./test/protocol", test: true, limit: 4 * time.Minute,
			quick: scenario, deep: [][]string{scenario}},
		{number: 4, name: wholeRing, pkg: "./test/whole", test: true, limit: 6 * time.Minute,
			quick: short, deep: [][]string{whole}},
	}
}

// quickSeeds is the number of random schedules in the default run.
const quickSeeds = 1000

func ringNames() []string {
	var names []string
	for _, r := range rings() {
		names = append(names, r.name)
	}
	return names
}

func ringOf(name string) ring {
	all := rings()
	return all[slices.IndexFunc(all, func(r ring) bool { return r.name == name })]
}

// command is one invocation of a suite.
type try struct {
	ring string
	args []string
	// inQuickRun is true if the suite's default run covers this command.
	part bool
}

func (t try) is(o try) bool { return t.ring == o.ring && slices.Equal(t.args, o.args) }

// sim returns the command that runs the first quickSeeds random schedules.
func sim() try { return try{ring: simRing, args: ringOf(simRing).quick, part: true} }

// scenario returns the command that runs one test of test/protocol.
func scenario(name string) try { return test(scenarioRing, name) }

// whole returns the command that runs one test of test/whole.
func whole(name string) try { return test(wholeRing, name) }

func test(ring, name string) try {
	return try{ring: ring, part: true, args: append([]string{"-test.run=^" + name + "$"}, ringOf(ring).quick...)}
}
