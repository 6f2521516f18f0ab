package witnessd

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/raftstore"
)

// An empty node cannot tell a first start from the loss of its disk. Several nodes ask each other, and found a witness
// if all are empty. A single node has nobody to ask, so it needs a request that works only once: [Found], or the first
// start with a configuration file that lists only this node.

// usedSuffix follows the name of a configuration file in the name of the file that records its first use. That record
// is kept outside the data directory, because it must outlive the loss of that directory.
const usedSuffix = ".used"

const usedText = "This file keeps the node from founding a second witness when it loses its data. Do not delete it.\n"

// chooseFounders returns the nodes with which this one founds a witness if all are empty. Without any, an empty node
// waits for a leader, and the error gives the reason.
func (c Config) chooseFounders() ([]raftstore.Server, error) {
	if len(c.Nodes) == 0 || c.hasJoinKey() {
		return nil, errors.New("its configuration lists no initial nodes")
	}
	if len(c.Nodes) == 1 {
		if err := recordFirstUse(c.File); err != nil {
			return nil, fmt.Errorf("its configuration lists only itself, and %w", err)
		}
	}
	var founders []raftstore.Server
	for _, node := range c.Nodes {
		founders = append(founders, raftstore.Server{ID: node.ID, Address: node.Raft})
	}
	return founders, nil
}

// recordFirstUse succeeds at most once for a configuration file. It never does in a read-only directory, as under the
// packaged systemd unit, because a use that cannot be recorded may not be the first.
func recordFirstUse(config string) error {
	if config == "" {
		return errors.New("is not a file")
	}
	path := config + usedSuffix
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return errors.New("has been used before")
	}
	if err == nil {
		_, err = file.WriteString(usedText)
		err = errors.Join(err, file.Sync(), file.Close(), filesys.SyncDir(filepath.Dir(path)))
	}
	if err != nil {
		return fmt.Errorf("may have been used before: %w", err)
	}
	return nil
}

// logNotFounding tells the operator of an empty node why it only waits.
func (n *Node) logNotFounding(reason error) {
	n.log.Warn("the data directory is empty, so this node has no vote",
		"waiting_for", "a leader to admit this node; it founds no witness, because "+reason.Error()+
			". For a new witness of only this node, stop it and run witnessd found")
}

// Found makes a stopped node without data the only node of a new witness. The request is not stored, so the node founds
// nothing if it loses its data later.
func Found(c Config, log *slog.Logger) error {
	if slices.ContainsFunc(c.Nodes, func(n NodeConfig) bool { return n.ID != c.Node }) {
		return errors.New("the configuration lists other nodes; just start this node: it rejoins their witness, or founds " +
			"one with them if all are empty")
	}
	if err := c.CheckRecovery(); err != nil {
		return err
	}
	return raftstore.FoundAlone(c.DataDir, raftstore.Server{ID: c.Node, Address: c.Raft.Advertise}, c.Insecure, log)
}
