package model

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
)

// MasterStore keeps the catalog in a file and lists the open sessions. It is safe for concurrent use.
type MasterStore struct {
	path string

	mu       sync.Mutex
	state    *MasterState // replaced, never modified
	encoded  []byte       // of state
	sessions map[*MasterSession]bool
}

// OpenMaster reads the catalog at path; a missing file is an empty catalog.
func OpenMaster(path string) (*MasterStore, error) {
	s := &MasterStore{path: path, state: &MasterState{}, sessions: map[*MasterSession]bool{}}
	var err error
	if s.encoded, err = os.ReadFile(path); errors.Is(err, os.ErrNotExist) {
		s.encoded, err = []byte("{}"), nil
	}
	if err == nil {
		err = json.Unmarshal(s.encoded, s.state)
	}
	if err != nil {
		return nil, fmt.Errorf("read the catalog %s: %w", path, err)
	}
	return s, nil
}

// State returns the current catalog, which the caller must not modify.
func (s *MasterStore) State() *MasterState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state
}

// Update applies change to a copy of the catalog and stores the copy, unless change fails.
func (s *MasterStore) Update(change func(*MasterState) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := &MasterState{}
	if err := json.Unmarshal(s.encoded, next); err != nil {
		return fmt.Errorf("copy the catalog: %w", err)
	}
	if err := change(next); err != nil {
		return err
	}
	encoded, err := json.Marshal(next)
	if err == nil {
		err = os.WriteFile(s.path+".new", encoded, 0o600)
	}
	if err == nil {
		err = os.Rename(s.path+".new", s.path)
	}
	if err != nil {
		return fmt.Errorf("write the catalog %s: %w", s.path, err)
	}
	s.state, s.encoded = next, encoded
	return nil
}

// MasterSession is a client's session. An open one keeps its login and its database from being dropped.
type MasterSession struct {
	Login, Database string
	Kill            func()
}

// Add lists a session.
func (s *MasterStore) Add(session *MasterSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions[session] = true
}

// Remove takes a session off the list.
func (s *MasterStore) Remove(session *MasterSession) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, session)
}

// Sessions returns the open sessions that match.
func (s *MasterStore) Sessions(match func(*MasterSession) bool) []*MasterSession {
	s.mu.Lock()
	defer s.mu.Unlock()
	var found []*MasterSession
	for session := range s.sessions {
		if match(session) {
			found = append(found, session)
		}
	}
	return found
}

// Kill ends the sessions that match.
func (s *MasterStore) Kill(match func(*MasterSession) bool) {
	for _, session := range s.Sessions(match) {
		s.Remove(session)
		session.Kill()
	}
}
