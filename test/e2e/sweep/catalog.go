//go:build linux

package main

import (
	"math/rand/v2"
	"slices"

	"github.com/witnessd/witnessd/test/lab"
)

// catalog is all settings of a server, sorted by name.
type catalog []lab.ServerSetting

// substitute returns the fault to try instead of an unusable one.
func (c catalog) substitute(f fault) (fault, bool) {
	i := slices.IndexFunc(c, func(s lab.ServerSetting) bool { return s.Name == f.name() })
	if i < 0 {
		return "", false
	}
	value, ok := c[i].Substitute(f.value())
	return newFault(kindSetting, f.name(), value), ok
}

// splitIntoBatches deals every value into batches of at most size, none of which has two values of one setting.
func (c catalog) splitIntoBatches(seed uint64, size int) [][]fault {
	random := rand.New(rand.NewPCG(seed, 0))
	var deck []fault
	count := 0
	for _, i := range random.Perm(len(c)) {
		if c[i].Excluded != "" {
			continue
		}
		values := c[i].Extremes()
		for _, j := range random.Perm(len(values)) {
			deck = append(deck, newFault(kindSetting, c[i].Name, values[j]))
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
