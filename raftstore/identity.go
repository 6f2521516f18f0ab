package raftstore

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// identity records which node and which group a data directory belongs to.
type identity struct {
	Node string `json:"node"`
	// Directory is a random ID that distinguishes this directory from earlier and later ones of the same node.
	Directory string `json:"directory"`
	// Group is empty until the node has joined a group that has an identity.
	Group string `json:"group,omitempty"`
	// Founders are the directories, by node, from which Group was computed; nil on a node that joined later.
	Founders map[string]string `json:"founders,omitempty"`
	// AdmittedTerm is the term in which a leader admitted this node with an empty directory; zero once it has caught up.
	AdmittedTerm uint64 `json:"admitted_term,omitempty"`
	// Empty is true until the node founds a group or is admitted to one.
	Empty bool `json:"empty,omitempty"`
	// Emptied is true if the node's files were deleted while it ran, so that it knows that its group exists.
	Emptied bool `json:"emptied,omitempty"`
	// Diverged is true from when the node finds that it has applied entries that the leader lacks, until it has
	// discarded its log: see dropped.go.
	Diverged bool `json:"diverged,omitempty"`
	// KeptVote is true while a node catches up that has discarded its log, but not its term and vote.
	KeptVote bool `json:"kept_vote,omitempty"`
	// OlderLog is true while a node catches up whose log was overwritten with an older copy. That is as complete as
	// a backup, so a group may be recovered from it.
	OlderLog bool `json:"older_log,omitempty"`
}

func newIdentity(node string, empty bool) identity {
	return identity{Node: node, Directory: rand.Text(), Empty: empty}
}

func (id identity) catchingUp() bool { return id.AdmittedTerm > 0 }

// mayVote is false while the node may lack votes and entries that an earlier directory of the same name had promised.
func (id identity) mayVote() bool { return !id.Empty && !id.catchingUp() }

// mayVoteFor reports whether the node may vote for a candidate whose last entry has the given term. A node that has
// discarded its log may, if the candidate has an entry of the leader that caused it, and so all that precede it.
// Otherwise that leader could lose its quorum for good while the node restarts.
func (id identity) mayVoteFor(lastTerm uint64) bool {
	return id.mayVote() || (id.KeptVote && lastTerm >= id.AdmittedTerm)
}

// groupID is a function of the members' directories, so that nodes that compute it independently agree.
func groupID(directories map[string]string) string {
	var text []byte
	for _, node := range slices.Sorted(maps.Keys(directories)) {
		text = fmt.Appendf(text, "%q=%q,", node, directories[node])
	}
	sum := sha256.Sum256(text)
	return fmt.Sprintf("%x", sum[:8])
}

// readIdentity returns a zero identity for a new directory, and for one that only older releases have used.
func readIdentity(from identityStorage) (id identity, err error) {
	text, err := from.load()
	if err != nil || text == nil {
		return id, err
	}
	if err := json.Unmarshal(text, &id); err != nil {
		return id, fmt.Errorf("read the node's identity: %w", err)
	}
	return id, nil
}

func writeIdentity(to identityStorage, id identity) error {
	text, err := json.Marshal(id)
	if err == nil {
		err = to.save(text)
	}
	if err != nil {
		return fmt.Errorf("write the node's identity: %w", withRemedy(err))
	}
	return nil
}

func (id identity) checkOwner(node string) error {
	if id.Node == "" || id.Node == node {
		return nil
	}
	return fmt.Errorf("%w: it belongs to node %s, and this is node %s. If the name in the configuration is wrong, "+
		"correct it; if the directory is a copy, move it away and start with an empty one. See docs/guides/nodes.md",
		ErrOtherNode, id.Node, node)
}

// writeNewIdentity assigns a directory to a new group, which no existing node belongs to.
func writeNewIdentity(dir, node string) error {
	id := newIdentity(node, false)
	id.Founders = map[string]string{node: id.Directory}
	id.Group = groupID(id.Founders)
	return writeIdentity(identityFile{dir}, id)
}

// checkRecoverable refuses a directory that a group must not be rebuilt from: another node's, or an incomplete one.
func checkRecoverable(dir, node string) error {
	id, err := readIdentity(identityFile{dir})
	if err != nil {
		return err
	}
	if id.catchingUp() && !id.OlderLog {
		return fmt.Errorf("node %s was catching up, and may have only a part of the log: use another node, or a backup",
			id.Node)
	}
	return id.checkOwner(node)
}

// identityStore holds the identity of a running node. Reading never waits for the disk, because heartbeats do it.
type identityStore struct {
	storage identityStorage
	current atomic.Pointer[identity]
	writing chan struct{} // a lock; not a mutex, because it is held while the disk is busy
}

// openIdentity reads the directory's identity, and gives one to a directory that has none.
func openIdentity(storage identityStorage, stores *Stores, node string) (*identityStore, error) {
	id, err := readIdentity(storage)
	if err != nil {
		return nil, err
	}
	exists, err := raft.HasExistingState(stores.Log, stores.Stable, stores.Snapshots)
	if err != nil {
		return nil, fmt.Errorf("look for an earlier state: %w", err)
	}
	switch {
	case id.Node == node && id.Empty == !exists:
	case exists && id.checkOwner(node) != nil:
		return nil, id.checkOwner(node)
	default:
		// The directory is new, an older release has filled it, or its log was deleted. In each case an earlier
		// identity can no longer be trusted.
		id = newIdentity(node, !exists)
		if err := writeIdentity(storage, id); err != nil {
			return nil, err
		}
	}
	s := &identityStore{storage: storage, writing: make(chan struct{}, 1)}
	s.current.Store(&id)
	return s, nil
}

func (s *identityStore) get() identity { return *s.current.Load() }

// lock excludes other changes of the identity until the returned function is called.
func (s *identityStore) lock() (unlock func()) {
	s.writing <- struct{}{}
	return func() { <-s.writing }
}

// update applies change to the identity and stores the result, unless change returns false.
func (s *identityStore) update(change func(*identity) bool) (changed bool, err error) {
	defer s.lock()()
	id := s.get()
	if !change(&id) {
		return false, nil
	}
	if err := writeIdentity(s.storage, id); err != nil {
		return false, err
	}
	s.current.Store(&id)
	return true, nil
}
