package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// The keys under which raft v1.8.0 keeps its term and its vote.
const (
	keyTerm          = "CurrentTerm"
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// A voteWriter is a stable store that writes a term, and a vote in that term, atomically.
type voteWriter interface {
	WriteVote(term uint64, candidate []byte) error
}

// watchedStable is a store for the term and the vote whose calls are monitored for disk faults. It turns raft's three
// writes for a vote (the term, the vote's term and the candidate) into one:
//
//   - A candidate's new term is written together with the vote for itself, which raft casts next.
//   - The new term of a vote request is held back until raft grants the vote. If raft refuses, flushTerm writes the
//     term alone. Until then no response leaves, and raft gets no other request: see transport.askRaft.
type watchedStable struct {
	stable raft.StableStore
	*disk

	// ownVote returns this node's address while it is a candidate, and otherwise nil.
	ownVote func() []byte
	// voted is called after a vote was written, with the time that the write took.
	voted func(term uint64, took time.Duration)

	requestedTerm atomic.Uint64 // of the vote request that raft is handling; zero: there is none
	term          atomic.Uint64 // the highest that raft has set
	writtenTerm   atomic.Uint64

	// writing orders the writes of raft's main goroutine, the heartbeat goroutines and the transport. It is not a
	// mutex, because it is held during disk I/O.
	writing  chan struct{}
	lastVote vote // guarded by writing

	voteTerm uint64 // of the vote whose candidate raft sets next. Only raft's main goroutine votes
}

type vote struct {
	term      uint64
	candidate string
}

func newWatchedStable(s raft.StableStore, d *disk) *watchedStable {
	return &watchedStable{
		stable: s, disk: d, writing: make(chan struct{}, 1),
		ownVote: func() []byte { return nil }, voted: func(uint64, time.Duration) {},
	}
}

func (s *watchedStable) Set(key, value []byte) error {
	if !bytes.Equal(key, []byte(keyVoteCandidate)) {
		return s.mustSucceed("write "+string(key), func() error { return s.stable.Set(key, value) })
	}
	return s.withLock("write the vote", func() error { return s.writeVoteLocked(s.voteTerm, value) })
}

func (s *watchedStable) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case keyVoteTerm:
		s.voteTerm = value
		return nil
	case keyTerm:
		return s.withLock("write "+keyTerm, func() error { return s.setTermLocked(value) })
	}
	return s.mustSucceed("write "+string(key), func() error { return s.stable.SetUint64(key, value) })
}

// flushTerm writes a term that was held back.
func (s *watchedStable) flushTerm() error {
	if s.writtenTerm.Load() == s.term.Load() {
		return nil
	}
	return s.withLock("write "+keyTerm, s.writeTermLocked)
}

func (s *watchedStable) withLock(what string, write func() error) error {
	return s.mustSucceed(what, func() error {
		s.writing <- struct{}{}
		defer func() { <-s.writing }()
		return write()
	})
}

func (s *watchedStable) raiseTermLocked(term uint64) error {
	if highest := s.term.Load(); term < highest {
		return fmt.Errorf("the term would go back from %d to %d", highest, term)
	}
	s.term.Store(term)
	return nil
}

func (s *watchedStable) setTermLocked(term uint64) error {
	isNew := term > s.term.Load()
	if err := s.raiseTermLocked(term); err != nil {
		return err
	}
	switch self := s.ownVote(); {
	case isNew && self != nil:
		return s.writeVoteLocked(term, self)
	case isNew && term == s.requestedTerm.Load():
		return nil
	}
	return s.writeTermLocked()
}

func (s *watchedStable) writeTermLocked() error {
	term := s.term.Load()
	if term == s.writtenTerm.Load() {
		return nil
	}
	if err := s.stable.SetUint64([]byte(keyTerm), term); err != nil {
		return err
	}
	s.writtenTerm.Store(term)
	return nil
}

func (s *watchedStable) writeVoteLocked(term uint64, candidate []byte) error {
	cast := vote{term, string(candidate)}
	if err := s.raiseTermLocked(term); err != nil || cast == s.lastVote {
		return err
	}
	write := s.writeVoteInStepsLocked
	if atomically, ok := s.stable.(voteWriter); ok {
		write = atomically.WriteVote
	}
	began := clock.Now()
	if err := write(term, candidate); err != nil {
		return err
	}
	s.lastVote = cast
	s.writtenTerm.Store(term)
	s.voted(term, clock.Since(began))
	return nil
}

// writeVoteInStepsLocked is for a store from Options.Stores that is no voteWriter.
//
// Raft writes the vote's term before the candidate. After a crash in between, the node would find the new term with
// the candidate of an older term. It would grant that candidate's request as a repeated vote, without comparing logs.
// With the candidate first, a crash leaves the new candidate with an older term, in which no more votes are requested.
func (s *watchedStable) writeVoteInStepsLocked(term uint64, candidate []byte) error {
	err := s.writeTermLocked()
	if err == nil {
		err = s.stable.Set([]byte(keyVoteCandidate), candidate)
	}
	if err == nil {
		err = s.stable.SetUint64([]byte(keyVoteTerm), term)
	}
	return err
}

func (s *watchedStable) Get(key []byte) (value []byte, err error) {
	err = s.read("read "+string(key), func() error { value, err = s.stable.Get(key); return err })
	return value, err
}

func (s *watchedStable) GetUint64(key []byte) (value uint64, err error) {
	err = s.read("read "+string(key), func() error { value, err = s.stable.GetUint64(key); return err })
	return value, err
}

// handleVoteRequest has raft decide on a vote, and returns its response once the term and the vote are on disk.
func (t *transport) handleVoteRequest(rpc raft.RPC, term uint64) raft.RPCResponse {
	t.stable.requestedTerm.Store(term)
	response := t.exchange(rpc)
	t.stable.requestedTerm.Store(0)
	if err := errors.Join(response.Error, t.stable.flushTerm()); err != nil {
		return raft.RPCResponse{Error: err}
	}
	return response
}
