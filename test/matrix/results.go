package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"
)

// results accumulates the runs of one or more invocations.
type results struct {
	// Engine is the pair's database engine.
	Engine  string       `json:"engine,omitempty"`
	Machine machine      `json:"machine"`
	Runs    []result     `json:"runs"`
	Drawn   []drawResult `json:"drawn,omitempty"`

	// The options that a resumed measurement must share.
	Profile  string        `json:"profile,omitempty"`
	Programs string        `json:"programs,omitempty"`
	Seed     uint64        `json:"seed,omitempty"`
	Soak     time.Duration `json:"soak,omitempty"`

	Note string `json:"note,omitempty"` // printed on the page
}

// engine returns the engine; older files omit it and mean PostgreSQL.
func (r results) engine() string { return cmp.Or(r.Engine, onPostgres) }

// machine describes the hardware that the figures depend on.
type machine struct {
	Cores int `json:"cores"`
	// FsyncMS is the median time to make 8 kB durable, in milliseconds.
	FsyncMS float64 `json:"fsync_ms"`
}

// result is the outcome of one run. Times are in milliseconds.
type result struct {
	Row string    `json:"row"`
	At  time.Time `json:"at"` // when the fault began, UTC
	// Outage is the longest time without an acknowledged commit, for outside clients that try both hosts
	// continuously. If writes must stop during the fault, it counts from the repair.
	Outage int64 `json:"outage_ms"`
	// Users is the same for multi-host clients, including their connect timeouts.
	Users int64 `json:"users_ms"`
	// Lost counts acknowledged rows missing on a host, Twice rows acknowledged during the other host's turn, and
	// Late those of them that were sent before that turn.
	Lost  int `json:"lost"`
	Twice int `json:"twice"`
	Late  int `json:"late"`
	// Redundancy is the time from the repair until the pair was stably armed; -1: never.
	Redundancy int64 `json:"redundancy_ms"`
	// Moves counts the changes of primary.
	Moves int `json:"moves"`
	// Steps are the facts that the witness recorded, in order.
	Steps []string `json:"steps"`
	// Wrong lists deviations from the documented decision.
	Wrong []string `json:"wrong,omitempty"`
	// Broken lists other violated guarantees.
	Broken []string `json:"broken,omitempty"`
	Notes  []string `json:"notes,omitempty"`
	// Faults and Seed describe a random run.
	Faults string `json:"faults,omitempty"`
	Seed   uint64 `json:"seed,omitempty"`
}

// hasFailed reports whether the run failed on its own, regardless of medians. slack multiplies redundancyLimit.
func (r result) hasFailed(slack int) bool {
	return r.Lost > 0 || r.Twice > 0 || len(r.Wrong) > 0 || len(r.Broken) > 0 || r.missedRearm(slack)
}

// redundancyLimit is the time within which the pair must re-arm by itself.
const redundancyLimit = 30 * time.Second

func (r result) missedRearm(slack int) bool {
	return r.Redundancy < 0 || r.Redundancy > int64(slack)*redundancyLimit.Milliseconds()
}

// forRow returns the runs of one row.
func (r results) forRow(row string) []result {
	return slices.DeleteFunc(slices.Clone(r.Runs), func(x result) bool { return x.Row != row })
}

func readResults(path string) (results, error) {
	var r results
	raw, err := os.ReadFile(path)
	if err != nil {
		return r, fmt.Errorf("read results: %w", err)
	}
	if err := json.Unmarshal(raw, &r); err != nil {
		return r, fmt.Errorf("read results from %s: %w", path, err)
	}
	return r, nil
}

// write replaces the file atomically, so that an interruption cannot lose hours of results.
func (r results) write(path string) error {
	raw, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	next := path + ".new"
	if err := os.WriteFile(next, append(raw, '\n'), 0o644); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	if err := os.Rename(next, path); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	return nil
}

// thisMachine measures this machine's properties.
func thisMachine() (machine, error) {
	file, err := os.Create(filepath.Join(os.TempDir(), fmt.Sprintf("matrix-fsync-%d", os.Getpid())))
	if err != nil {
		return machine{}, fmt.Errorf("measure fsync: %w", err)
	}
	defer os.Remove(file.Name()) //nolint:errcheck // a few kB in the directory for such things
	defer file.Close()
	page := make([]byte, 8192)
	var took []time.Duration
	for i := range 51 {
		began := time.Now()
		if _, err := file.WriteAt(page, int64(i*len(page))); err != nil {
			return machine{}, fmt.Errorf("measure fsync: %w", err)
		}
		if err := file.Sync(); err != nil {
			return machine{}, fmt.Errorf("measure fsync: %w", err)
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return machine{Cores: runtime.NumCPU(), FsyncMS: took[len(took)/2].Seconds() * 1000}, nil
}
