//go:build linux

package main

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
)

// setting is one row of the server's catalog.
type setting struct {
	name string
	// choices are the values of a boolean or an enum. The default is among them, because the agent may have changed it.
	choices []string
	// min, max and current are set for a number.
	min, max, current string
	// excluded is why the catalog offers no values to try; empty if it does.
	excluded string
}

// Reasons for exclusions that follow from the catalog itself.
const (
	excludedText     = "free text: the catalog lists no values"
	excludedConstant = "cannot be set for a server"
)

// exclusion is a setting that has values but is skipped.
type exclusion struct{ name, reason string }

var exclusions = []exclusion{
	{"jit_profiling_support", "writes files to the home directory of the database's user, outside the test"},
	{"pre_auth_delay", "a debugging aid that stalls every new connection, which cannot be told from a hung server"},
}

// threadCounts matches the MariaDB settings for which a server starts that many threads, some only once it replicates,
// where the lone server cannot find it out. Thousands of threads would starve every other trial.
var threadCounts = regexp.MustCompile(`^(slave_parallel_(threads|workers)|thread_pool_size|innodb_encryption_threads)$`)

const maxThreads = "64"

// values returns what is tried for the setting: every choice, or the extremes of a number.
func (s setting) values() []string {
	if s.max == "" {
		return s.choices
	}
	values := []string{s.min, s.max}
	if threadCounts.MatchString(s.name) {
		values[1] = maxThreads
	}
	// Where the default is the minimum and means "off", the real extreme is the smallest value that is on.
	if low := parseNumber(s.min); low <= 0 && low == parseNumber(s.current) && parseNumber(s.max) > 1 {
		values = append(values, "1")
	}
	return slices.Compact(values)
}

// substitute returns a large value to try instead of a maximum with which no server runs on the test machine.
func (s setting) substitute(unusable string) (string, bool) {
	large := max(4*parseNumber(s.current), 16)
	if unusable != s.max || large >= parseNumber(s.max) || large <= parseNumber(s.min) {
		return "", false
	}
	return strconv.FormatFloat(large, 'f', -1, 64), true
}

func parseNumber(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64) // The catalog has printed it; out of range is an infinity.
	return n
}

// catalog is all settings of a server, sorted by name.
type catalog []setting

// applyExclusions marks the settings that are listed in exclusions.
func (c catalog) applyExclusions() {
	for i, s := range c {
		for _, e := range exclusions {
			if e.name == s.name {
				c[i].excluded = e.reason
			}
		}
	}
}

// substitute returns the fault to try instead of an unusable one.
func (c catalog) substitute(f fault) (fault, bool) {
	i := slices.IndexFunc(c, func(s setting) bool { return s.name == f.name() })
	if i < 0 {
		return "", false
	}
	value, ok := c[i].substitute(f.value())
	return newFault(kindSetting, f.name(), value), ok
}

// splitIntoBatches deals every value into batches of at most size, none of which has two values of one setting.
func (c catalog) splitIntoBatches(seed uint64, size int) [][]fault {
	random := rand.New(rand.NewPCG(seed, 0))
	var deck []fault
	count := 0
	for _, i := range random.Perm(len(c)) {
		if c[i].excluded != "" {
			continue
		}
		values := c[i].values()
		for _, j := range random.Perm(len(values)) {
			deck = append(deck, newFault(kindSetting, c[i].name, values[j]))
		}
		count = max(count, len(values))
	}
	// A setting's values are adjacent in the deck, so they go to different batches.
	batches := make([][]fault, max(count, (len(deck)+size-1)/size))
	for i, f := range deck {
		batches[i%len(batches)] = append(batches[i%len(batches)], f)
	}
	return batches
}
