// Package report stores the results of long suites, so that they can resume, and renders them.
package report

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/witnessd/witnessd/test/check"
)

// Record is the result of one run.
type Record struct {
	Name   string        `json:"name"` // a suite may run the same name several times
	Commit string        `json:"commit"`
	Seed   uint64        `json:"seed,omitempty"`
	Slack  int           `json:"slack,omitempty"` // the factor of the time limits
	At     time.Time     `json:"at"`
	Took   time.Duration `json:"took"`
	check.Result
	Figures map[string]time.Duration `json:"figures,omitempty"`
	Counts  map[string]int           `json:"counts,omitempty"`
	Notes   []string                 `json:"notes,omitempty"`
}

// The verdicts. Each is also an exit code; 2 is that of a usage error.
const (
	Passed       Verdict = 0
	Failed       Verdict = 1
	Inconclusive Verdict = 3
)

// Verdict sums up one or more runs.
type Verdict int

func (v Verdict) String() string {
	return map[Verdict]string{Passed: "passed", Failed: "failed", Inconclusive: "inconclusive"}[v]
}

// VerdictOf returns the worst verdict. Without any run it is Inconclusive.
func VerdictOf(records ...Record) Verdict {
	verdict := Passed
	for _, r := range records {
		for _, f := range r.Findings {
			if verdict = Inconclusive; f.Class != check.Inconclusive {
				return Failed
			}
		}
	}
	if len(records) == 0 {
		return Inconclusive
	}
	return verdict
}

// Store is a file of JSON lines. It is safe for concurrent use.
type Store struct {
	path, commit string
	mu           sync.Mutex
	records      []Record
}

// Open reads the results that the checked-out code has produced so far. With an empty path, nothing is saved.
func Open(path string) (*Store, error) {
	s := &Store{path: path, commit: identifyCheckout()}
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return s, os.MkdirAll(filepath.Dir(path), 0o755)
	}
	if err != nil {
		return nil, fmt.Errorf("read the results: %w", err)
	}
	complete := raw[:bytes.LastIndexByte(raw, '\n')+1]
	torn, start := string(raw[len(complete):]), `{"name":`
	if !strings.HasPrefix(torn, start[:min(len(torn), len(start))]) {
		return nil, fmt.Errorf("%s is not a file of results; name another", path)
	}
	for line := range bytes.Lines(complete) {
		var r Record
		if err := json.Unmarshal(line, &r); err != nil {
			return nil, fmt.Errorf("read the results in %s: %w; delete the file to start again", path, err)
		}
		if r.Commit == s.commit {
			s.records = append(s.records, r)
		}
	}
	return s, os.Truncate(path, int64(len(complete))) // an interrupted run may have left half a line
}

// HasFailure reports whether a store's file has a failed run, of any commit.
func HasFailure(path string) bool {
	raw, _ := os.ReadFile(path) // not every suite has one
	for line := range bytes.Lines(raw) {
		var r Record
		if json.Unmarshal(line, &r) == nil && VerdictOf(r) == Failed {
			return true
		}
	}
	return false
}

// Add stamps a record with the commit and saves it.
func (s *Store) Add(r Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Commit = s.commit
	if s.records = append(s.records, r); s.path == "" {
		return nil
	}
	f, err := os.OpenFile(s.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("save the result: %w", err)
	}
	return errors.Join(json.NewEncoder(f).Encode(r), f.Close())
}

// All returns the records, oldest first.
func (s *Store) All() []Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.records)
}

// Named returns the records with that name.
func (s *Store) Named(name string) []Record {
	return slices.DeleteFunc(s.All(), func(r Record) bool { return r.Name != name })
}

// WriteTable prints one line for each record, and one more for each of its further findings.
func WriteTable(w io.Writer, records []Record) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, r := range records {
		var details []string
		if r.Seed != 0 {
			details = append(details, fmt.Sprint("seed ", r.Seed))
		}
		for _, f := range r.Findings {
			details = append(details, f.Error())
		}
		_, _ = fmt.Fprintf(table, "%s\t%v\t%v\t%s\n", r.Name, VerdictOf(r), r.Took.Round(time.Second),
			strings.Join(details, "\n\t\t\t")) // Flush returns the error
	}
	return table.Flush()
}
