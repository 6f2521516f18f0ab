//go:build linux

package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/lab"
)

// The agents' counters.
const (
	stopped   = iota // primaries that had a lease from neither the witness nor their mirror
	moved            // promotions of a mirror that had not missed its primary
	calls            // connections that were opened
	collected        // garbage collections in workers, which can themselves make leases expire
	kinds
)

// Tally holds the value of each counter.
type Tally [kinds]int

func (t Tally) plus(other Tally, times int) Tally {
	for i := range t {
		t[i] += times * other[i]
	}
	return t
}

func (t Tally) String() string {
	text := fmt.Sprintf("%d primaries stopped, %d false failovers, %d connections opened",
		t[stopped], t[moved], t[calls])
	if t[collected] > 0 {
		text += fmt.Sprintf("; the agents' processes collected garbage %d times", t[collected])
	}
	return text
}

// recorder collects the counters and latencies of a worker's agents.
type recorder struct {
	mu    sync.Mutex
	tally Tally
	waits []time.Duration // of the answered heartbeats
}

func (b *recorder) count(what int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.tally[what]++
}

func (b *recorder) readTally() Tally {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tally
}

func (b *recorder) addLatency(wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waits = append(b.waits, wait)
}

// takeLatencies returns the number of responses since the last call, and their 99th percentile.
func (b *recorder) takeLatencies() (answered int, late time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waits) == 0 {
		return 0, 0
	}
	slices.Sort(b.waits)
	answered, late = len(b.waits), b.waits[len(b.waits)*99/100]
	b.waits = b.waits[:0]
	return answered, late
}

// usage is the resource usage of processes.
type usage struct {
	at     time.Time
	cpu    time.Duration
	memory int // anonymous memory, in bytes
}

// readUsage returns each process's resource usage so far.
func readUsage[P interface{ Pid() int }](nodes []P) ([]usage, error) {
	var all []usage
	for _, n := range nodes {
		u := usage{at: time.Now()}
		var err error
		if u.cpu, _, err = lab.CPUTime(n.Pid()); err != nil {
			return nil, err
		}
		if _, u.memory, err = lab.Memory(n.Pid()); err != nil {
			return nil, err
		}
		all = append(all, u)
	}
	return all, nil
}

// formatUsage describes each node's CPU load and memory.
func formatUsage(before, after []usage) string {
	var cores []string
	for i, b := range before {
		cores = append(cores, fmt.Sprintf("%.1f", 100*(after[i].cpu-b.cpu).Seconds()/after[i].at.Sub(b.at).Seconds()))
	}
	return strings.Join(cores, " + ") + " % of a core and " + formatMemory(after)
}

func formatMemory(all []usage) string {
	var each []string
	for _, u := range all {
		each = append(each, strconv.Itoa(u.memory>>20))
	}
	return strings.Join(each, " + ") + " MB"
}

// sumUsage returns the CPU time between two samples, and the memory at the second.
func sumUsage(before, after []usage) (cpu time.Duration, memory int) {
	for i, u := range after {
		cpu, memory = cpu+u.cpu-before[i].cpu, memory+u.memory
	}
	return cpu, memory
}
