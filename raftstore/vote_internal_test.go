package raftstore

import (
	"errors"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// slowVotes delays writes, so that a message that does not wait for one overtakes it.
type slowVotes struct{ boltStable }

func (s slowVotes) SetUint64(key []byte, value uint64) error {
	time.Sleep(10 * time.Millisecond)
	return s.boltStable.SetUint64(key, value)
}

func (s slowVotes) WriteVote(term uint64, candidate []byte) error {
	time.Sleep(10 * time.Millisecond)
	return s.boltStable.WriteVote(term, candidate)
}

// openVoter starts node a of the group a, b, c on the files in dir.
func openVoter(t *testing.T, dir string) (*Store, *boltStore) {
	t.Helper()
	stores, err := openStores(dir, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	stable := stores.Stable.(boltStable)
	if last, _ := stores.Log.LastIndex(); last == 0 {
		group := raft.Configuration{Servers: []raft.Server{
			{ID: "a", Address: "a:1"}, {ID: "b", Address: "b:1"}, {ID: "c", Address: "c:1"},
		}}
		first := &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(group)}
		if err := errors.Join(stable.SetUint64([]byte(keyTerm), 1), stores.Log.StoreLog(first)); err != nil {
			t.Fatal(err)
		}
	}
	stores.Stable = withoutIdentity{slowVotes{stable}}
	s, err := Open(Options{ID: "a", Machine: nopMachine{}, Stream: nopStreamLayer{make(chan struct{})}, Stores: stores})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s, stable.bolt
}

// withoutIdentity keeps the key of identityKey out of the file, where it would count as damage.
type withoutIdentity struct{ slowVotes }

func (withoutIdentity) Set([]byte, []byte) error { return nil }

func voteRequest(from string, term, lastIndex uint64) raft.RPC {
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from), Addr: []byte(from + ":1")}
	return raft.RPC{Command: &raft.RequestVoteRequest{
		RPCHeader: header, Term: term, LastLogIndex: lastIndex, LastLogTerm: 1,
	}}
}

func grants(s *Store, request raft.RPC) bool {
	response, ok := s.network.askRaft(request).Response.(*raft.RequestVoteResponse)
	return ok && response.Granted
}

// The node crashes at the moment at which a message leaves: a copy of its files must hold what the message promises,
// written in one transaction.
func TestCrashAfterVote(t *testing.T) {
	tests := map[string]struct {
		act       func(*Store) bool
		term      uint64
		votesForC bool
	}{
		"granted": {func(s *Store) bool { return grants(s, voteRequest("b", 5, 1)) }, 5, false},
		"refused": {func(s *Store) bool { return !grants(s, voteRequest("b", 5, 0)) }, 5, true},
		"candidate": {func(s *Store) bool {
			s.network.askRaft(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: s.network.rpcHeader()}})
			for s.CurrentTerm() == 1 { // raft requests votes once it has the new term
				time.Sleep(time.Millisecond)
			}
			return true
		}, 2, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				s, bolt := openVoter(t, dir)
				before, _ := bolt.lastTransaction()
				if !test.act(s) {
					t.Fatal("the response is wrong")
				}
				crashed := copyDir(t, dir)
				time.Sleep(100 * time.Millisecond)
				if after, _ := bolt.lastTransaction(); after != before+1 {
					t.Errorf("%d transactions, want 1", after-before)
				}
				s, _ = openVoter(t, crashed)
				if got := s.CurrentTerm(); got != test.term {
					t.Errorf("term %d after the crash, want %d", got, test.term)
				}
				if got := grants(s, voteRequest("c", test.term, 1)); got != test.votesForC {
					t.Errorf("votes for c in that term: %v", got)
				}
			})
		})
	}
}

// Earlier releases use raft-boltdb alone, and must read the vote.
func TestFormatOfRaftBoltDB(t *testing.T) {
	path := filepath.Join(t.TempDir(), logFile)
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	ours, err := openBolt(path, false)
	check(err)
	check(boltStable{bolt: ours}.WriteVote(3, []byte("b:1")), ours.Close())

	theirs, err := raftboltdb.NewBoltStore(path)
	check(err)
	defer theirs.Close()
	term, errTerm := checkedStable{theirs}.GetUint64([]byte(keyTerm))
	voteTerm, errVote := checkedStable{theirs}.GetUint64([]byte(keyVoteTerm))
	candidate, err := checkedStable{theirs}.Get([]byte(keyVoteCandidate))
	if check(errTerm, errVote, err); term != 3 || voteTerm != 3 || string(candidate) != "b:1" {
		t.Errorf("term %d, vote for %s in term %d", term, candidate, voteTerm)
	}
}
