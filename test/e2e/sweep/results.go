package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
)

type outcome string

const (
	passed   outcome = "passed"
	notReady outcome = "not ready" // and the pair named the cause
	unusable outcome = "unusable"  // a server without an agent does not start or serves no client
	failed   outcome = "failed"
)

// result is one line of the results file.
type result struct {
	trial
	Outcome outcome `json:"outcome"`
	Detail  string  `json:"detail,omitempty"`
	// Suspects are the faults that the pair or the server named.
	Suspects []fault `json:"suspects,omitempty"`
	Seconds  float64 `json:"seconds"`
}

// explainedBy reports whether a part of the trial accounts for its result. Only a failure explains a failure.
func (r result) explainedBy(part result) bool {
	return part.Outcome == failed || part.Outcome != passed && r.Outcome != failed
}

// store keeps results in a file with one JSON object in each line, so that a sweep can be killed at any time.
type store struct {
	mu    sync.Mutex
	file  *os.File // nil: nothing is saved
	known map[string]result
	used  map[string]result // by this run, whether recorded before or new
}

// openStore reads the results of earlier runs. A later line replaces an earlier one. With retryFailed, failures are
// forgotten, so that they run again.
func openStore(path string, retryFailed bool) (*store, error) {
	s := &store{known: map[string]result{}, used: map[string]result{}}
	if path == "" {
		return s, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, fmt.Errorf("open results: %w", err)
	}
	var err error
	if s.file, err = os.OpenFile(path, os.O_CREATE|os.O_RDWR|os.O_APPEND, 0o644); err != nil {
		return nil, fmt.Errorf("open results: %w", err)
	}
	if err := s.load(retryFailed); err != nil {
		s.close()
		return nil, fmt.Errorf("read results %s: %w; delete the file to start again", path, err)
	}
	return s, nil
}

func (s *store) load(retryFailed bool) error {
	text, err := io.ReadAll(s.file)
	if err != nil {
		return err
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1] // A killed run may have left half a line.
	for line := range bytes.Lines(text) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return err
		}
		s.known[r.key()] = r
		if retryFailed && r.Outcome == failed {
			delete(s.known, r.key())
		}
	}
	return s.file.Truncate(int64(len(text)))
}

// getOrRun returns the recorded result of a trial, or else runs and records it.
func (s *store) getOrRun(t trial, run func(trial) result) (result, error) {
	s.mu.Lock()
	r, recorded := s.known[t.key()]
	s.mu.Unlock()
	if !recorded {
		r = run(t)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known[t.key()], s.used[t.key()] = r, r
	if recorded || s.file == nil {
		return r, nil
	}
	return r, json.NewEncoder(s.file).Encode(r)
}

// countTrials returns how many trials this run has used, on pairs and on lone servers.
func (s *store) countTrials() (pairs, lone int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.used {
		if r.On == onLone {
			lone++
		}
	}
	return len(s.used) - lone, lone
}

func (s *store) close() {
	if s.file != nil {
		_ = s.file.Close() // Every line was written unbuffered.
	}
}
