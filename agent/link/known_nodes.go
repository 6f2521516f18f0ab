package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/configfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// maxKnownNodes leaves room below maxNodes for a whole witness, so that outdated addresses never keep the agent from
	// learning current ones.
	maxKnownNodes = 9
	// saveRetryInterval applies after a failed write, on a full disk for example.
	saveRetryInterval = 30 * time.Second
	// reconfiguredDelay is how long changed endpoints are tried alone. They may name another witness, and the agent must
	// not report to two.
	reconfiguredDelay = 10 * time.Second
)

// KnownNodes are the nodes of the witness that an agent has learned. They are saved, so that it finds the witness after
// a reboot even if every node in its configuration has been replaced.
type KnownNodes struct {
	Learned    []string `json:"learned"`    // API addresses
	Configured []string `json:"configured"` // the endpoints of the configuration at that time, sorted
	// Generation is the highest one that a node has reported.
	Generation uint64 `json:"generation,omitempty"`
}

// KnownNodesFile returns the path of the learned nodes' file in a state directory.
func KnownNodesFile(stateDir string) string { return filepath.Join(stateDir, agentfile.WitnessNodes) }

// LoadKnownNodes reads the file. A missing file means none.
func LoadKnownNodes(path string) (KnownNodes, error) {
	var known KnownNodes
	raw, err := configfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return known, nil
	}
	if err != nil {
		return known, err
	}
	if err := json.Unmarshal(raw, &known); err != nil {
		return KnownNodes{}, fmt.Errorf("%s is damaged", path)
	}
	known.Learned = slices.DeleteFunc(known.Learned, func(address string) bool {
		return transport.CheckAddress(address) != nil
	})
	known.Learned = known.Learned[:min(len(known.Learned), maxKnownNodes)]
	return known, nil
}

// keepKnownNodes adds the saved nodes to the sessions, and saves the current ones whenever they change. It has its own
// goroutine, so that a slow disk delays no session.
func (w *Witness) keepKnownNodes(ctx context.Context) {
	path := w.options.NodesFile
	log := w.options.Logger
	saved, err := LoadKnownNodes(path)
	if err != nil {
		log.WarnContext(ctx, "could not read the saved witness nodes; using the configured endpoints", "error", err)
	}
	configured := slices.Sorted(slices.Values(w.options.Endpoints))
	var fallback, retry <-chan time.Time
	if slices.Equal(saved.Configured, configured) {
		w.raiseGeneration(saved.Generation)
		w.addEndpoints(ctx, saved.Learned)
	} else {
		fallback = time.After(reconfiguredDelay)
	}
	learned := saved.Learned
	failed := false
	for {
		select {
		case <-ctx.Done():
			return
		case <-fallback:
			w.raiseGeneration(saved.Generation)
			w.addEndpoints(ctx, learned)
			continue
		case <-retry:
		case <-w.reviews:
			current := w.currentNodes(learned)
			if current == nil {
				continue
			}
			learned = current
			fallback = nil
		}
		next := KnownNodes{Learned: learned, Configured: configured, Generation: w.raiseGeneration(0)}
		if slices.Equal(learned, saved.Learned) && slices.Equal(configured, saved.Configured) &&
			next.Generation == saved.Generation {
			continue
		}
		raw, _ := json.Marshal(next) // encoding strings cannot fail
		if err := filesys.Replace(path, append(raw, '\n'), true); err != nil {
			if !failed {
				log.WarnContext(ctx, "could not save the witness nodes; retrying", "error", err)
			}
			retry = time.After(saveRetryInterval)
			failed = true
			continue
		}
		saved = next
		failed = false
	}
}

// addEndpoints starts a session for each new address, as if a node had listed it.
func (w *Witness) addEndpoints(ctx context.Context, addresses []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	added := false
	for _, address := range addresses {
		if w.sessions[address] == nil {
			w.addSessionLocked(ctx, address, false)
			added = true
		}
	}
	if added && !w.connectedLocked() {
		w.dialTimer.Reset(dialInterval)
	}
}

// currentNodes returns the addresses to save; nil if no node names any. Only the leader's list replaces the former one:
// another node may be behind, or may have been removed or outdated.
func (w *Witness) currentNodes(former []string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	source, reserve := w.leaderAndReserveLocked()
	if source != nil {
		former = nil
	} else {
		source = reserve
	}
	if source == nil || len(source.nodes) == 0 {
		return nil
	}
	all := slices.Clone(former)
	for _, n := range source.nodes {
		if !slices.Contains(all, n.GetApiAddress()) {
			all = append(all, n.GetApiAddress())
		}
	}
	return all[max(0, len(all)-maxKnownNodes):]
}
