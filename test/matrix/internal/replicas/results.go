package replicas

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// runID identifies a run across invocations.
type runID struct {
	Engine string `json:"engine"`
	Row    string `json:"row"`
	Number int    `json:"number"`         // from 1
	Seed   uint64 `json:"seed,omitempty"` // of a random fault
}

// result is the outcome of one run.
type result struct {
	runID
	At      time.Time     `json:"at"`
	Took    time.Duration `json:"took"`
	Cores   int           `json:"cores"`
	Faults  string        `json:"faults,omitempty"` // what was drawn
	Figures []figure      `json:"figures,omitempty"`
	// Recovery is the time from the repair until the pair was armed and every replica had caught up.
	Recovery time.Duration `json:"recovery"`

	Acknowledged int      `json:"acknowledged"`
	Lost         int      `json:"lost"`        // of the acknowledged rows
	Reported     int      `json:"reported"`    // commits in the COMMITS_SAVED event about that loss
	SplitBrain   int      `json:"split_brain"` // responses from a primary out of its turn
	Broken       []string `json:"broken,omitempty"`
}

const recoveryLimit = 30 * time.Second

// figure is a measured time.
type figure struct {
	Name  string        `json:"name"`
	Value time.Duration `json:"value"`
	Limit time.Duration `json:"limit,omitempty"` // 0: none
}

func (f figure) String() string {
	if f.Limit == 0 {
		return fmt.Sprintf("%s %.2f s", f.Name, f.Value.Seconds())
	}
	return fmt.Sprintf("%s %.2f s (limit %g s)", f.Name, f.Value.Seconds(), f.Limit.Seconds())
}

// listProblems returns the broken guarantees, and the times above slack times their limit.
func (r result) listProblems(slack int) []string {
	problems := slices.Clone(r.Broken)
	for _, f := range append([]figure{{"recovery of all hosts", r.Recovery, recoveryLimit}}, r.Figures...) {
		if f.Limit > 0 && f.Value > f.Limit*time.Duration(slack) {
			problems = append(problems, f.String())
		}
	}
	return problems
}

func (r result) describe(slack int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%-18s %3d  took %3.0f s  recovery %2.0f s  rows %5d  lost %d  reported %d  split brain %d  %s\n",
		r.Row, r.Number, r.Took.Seconds(), r.Recovery.Seconds(), r.Acknowledged, r.Lost, r.Reported, r.SplitBrain, r.Faults)
	for _, f := range r.Figures {
		fmt.Fprintf(&b, "    %v\n", f)
	}
	for _, problem := range r.listProblems(slack) {
		fmt.Fprintf(&b, "    BROKEN: %s\n", problem)
	}
	return b.String()
}

// readResults returns nothing if path is empty or the file does not exist yet.
func readResults(path string) (all []result, err error) {
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &all)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read results from %s: %w", path, err)
	}
	return all, nil
}

// writeResults replaces the file atomically, unless path is empty.
func writeResults(path string, all []result) error {
	raw, err := json.MarshalIndent(all, "", " ")
	if err != nil || path == "" {
		return err
	}
	if err := os.WriteFile(path+".new", raw, 0o644); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	return os.Rename(path+".new", path)
}
