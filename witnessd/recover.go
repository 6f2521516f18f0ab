package witnessd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// RecoverOptions select what [Recover] does. Without Alone and Backup it only changes addresses.
type RecoverOptions struct {
	// Alone makes this node the only one of a new witness.
	Alone bool
	// Backup is a new file for a backup of the node's data. Nothing else is done.
	Backup string
	// Generation is that of [Restore].
	Generation uint64

	Log     *slog.Logger
	DialAPI func(ctx context.Context, address string) (net.Conn, error) // nil: TCP
}

// RecoveryAction is what [Recover] has done.
type RecoveryAction int

// The actions.
const (
	RecoveryNotNeeded RecoveryAction = iota // the node is the only member already
	RecoveryBackup                          // a backup was written
	RecoveryAddresses                       // the same witness has new addresses
	RecoveryAlone                           // a new witness has this node only
	RecoveryResumed                         // an interrupted RecoveryAlone or restore was finished
)

// Recovered describes the result of [Recover].
type Recovered struct {
	Action      RecoveryAction
	Pairs       int
	Index, Term uint64             // of the node's newest log entry, to compare survivors by
	Members     []raftstore.Server // after RecoveryAddresses
	Generation  uint64             // after RecoveryAlone
	Kept        string             // the directory with the former files
	Clusters    int
}

// recovery is one run of Recover on an open directory.
type recovery struct {
	config  Config
	options RecoverOptions
	stopped *raftstore.Offline
	state   *ledger.Ledger
	backup  bytes.Buffer
	result  Recovered
}

// Recover makes a working witness, or a backup, from the data of a stopped node. It deletes none of that data, and can
// be run again after an interruption.
func Recover(ctx context.Context, c Config, o RecoverOptions) (Recovered, error) {
	if replacement := (raftstore.Replacement{Dir: c.DataDir}); replacement.Interrupted() && o.Backup == "" {
		kept, err := replacement.Commit(nil)
		return Recovered{Action: RecoveryResumed, Kept: kept}, err
	}
	stopped, err := raftstore.OpenOffline(c.DataDir, c.Node, c.Insecure, o.Log)
	if err != nil {
		return Recovered{}, err
	}
	defer stopped.Close()
	r := &recovery{config: c, options: o, stopped: stopped, state: ledger.New()}
	if err := stopped.Backup(&r.backup, r.state, ledger.UnconfirmedEpochChanges); err != nil {
		return Recovered{}, fmt.Errorf("read %s: %w", c.DataDir, err)
	}
	r.result.Pairs, r.result.Clusters = r.state.Count(), r.state.CountClusters()
	r.result.Index, r.result.Term = stopped.Last()
	members, changed := r.configuredMembers()
	switch {
	case o.Backup != "":
		r.result.Action, err = RecoveryBackup, r.writeBackup()
	case !o.Alone && changed:
		r.result.Action, r.result.Members, err = RecoveryAddresses, members, r.setAddresses(members)
	case !o.Alone:
		err = errors.New("the stored Raft addresses are those of the configuration, so nothing was changed. To change " +
			"them, update nodes, listen and advertise, and repeat; if only API addresses have changed, start the nodes " +
			"and run witnessctl node add --moved. If the other nodes are permanently lost, use --alone")
	case len(members) == 1 && !changed && o.Generation == 0:
		r.result.Action, err = RecoveryNotNeeded, c.CheckRecovery()
	default:
		r.result.Action, err = RecoveryAlone, r.startAlone(ctx)
	}
	return r.result, err
}

func (r *recovery) writeBackup() error {
	path := r.options.Backup
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s exists, or cannot be accessed: name a new file", path)
	}
	if err := raftstore.WriteFile(path, r.backup.Bytes()); err != nil {
		return fmt.Errorf("write the backup: %w", err)
	}
	return nil
}

// configuredNode returns a node's configured addresses.
func (c Config) configuredNode(id string) (ledger.Node, bool) {
	if id == c.Node {
		return ledger.Node{ID: id, RaftAddress: c.Raft.Advertise, APIAddress: c.API.Advertise}, true
	}
	for _, n := range c.configuredNodes() {
		if n.ID == id {
			return n, true
		}
	}
	return ledger.Node{}, false
}

// configuredMembers returns the members of the log at the addresses of the configuration, and whether any differs.
func (r *recovery) configuredMembers() (members []raftstore.Server, changed bool) {
	members = r.stopped.Members()
	for i, m := range members {
		if n, ok := r.config.configuredNode(m.ID); ok && n.RaftAddress != m.Address {
			members[i].Address = n.RaftAddress
			changed = true
		}
	}
	return members, changed
}

func (r *recovery) setAddresses(members []raftstore.Server) error {
	addresses := map[string]string{}
	owners := map[string]string{}
	for _, m := range members {
		if other, taken := owners[m.Address]; taken {
			return fmt.Errorf("nodes %s and %s would both have the address %s: list every node of the witness under nodes "+
				"in the configuration, or use --alone if the others are lost", other, m.ID, m.Address)
		}
		addresses[m.ID] = m.Address
		owners[m.Address] = m.ID
	}
	return r.stopped.SetAddresses(addresses)
}

// startAlone restores the node's own data, so that rule R15 applies: the node may have missed the latest changes.
func (r *recovery) startAlone(ctx context.Context) error {
	if err := r.checkOthersAreGone(ctx); err != nil {
		return err
	}
	restored, err := stageRestore(r.config, &r.backup, r.options.Generation, r.options.Log)
	if err != nil {
		return err
	}
	r.result.Generation = restored.Generation
	r.result.Kept, err = raftstore.Replacement{Dir: r.config.DataDir}.Commit(r.stopped)
	return err
}

// checkOthersAreGone refuses to make a second witness beside nodes that may still run.
func (r *recovery) checkOthersAreGone(ctx context.Context) (err error) {
	c := r.config
	probe := nodeProbe{dial: r.options.DialAPI}
	nodes := slices.Concat(r.state.Nodes(), c.configuredNodes())
	if probe.dial == nil {
		names := resolveNodes(ctx, c.DataDir, nodes)
		defer names.Close()
		probe.dial = names.DialTCP
	}
	if !c.Insecure {
		probe.identity, err = identity.Open(c.TLS, identity.Node, r.options.Log)
		if err == nil {
			err = probe.identity.OutOfDate()
		}
		if err != nil {
			return fmt.Errorf("cannot contact the other nodes, so nothing was changed: %w", err)
		}
	}
	answers, unclear := probe.queryNodes(ctx, c.Node, nodes)
	if err := r.checkAnswers(answers); err != nil {
		return err
	}
	if unclear == nil {
		unclear = probe.checkRaftPorts(ctx, c.Node, nodes, answers)
	}
	if unclear != nil {
		return fmt.Errorf("other nodes may still run, so nothing was changed. Stop them, and repeat. If another program "+
			"has such a port, block it in this machine's firewall. These ports accept connections:\n%w", unclear)
	}
	return ctx.Err() // an interrupted probe proves nothing
}

func (r *recovery) checkAnswers(answers []*witnessv1.GetStatusResponse) error {
	var running []string
	for _, answer := range answers {
		switch {
		case isJoining(answer):
		case answer.GetLeader() != "" && answer.GetPairs()+answer.GetClusters() == 0 && r.result.Pairs+r.result.Clusters > 0:
			return fmt.Errorf("node %s belongs to a witness without pairs, so nothing was changed. Keep this node's data: "+
				"stop the other nodes, move THEIR data directories away, and repeat", answer.GetNode())
		case answer.GetLeader() != "":
			return fmt.Errorf("node %s answers and has a leader, so a witness exists and nothing was changed. Start this "+
				"node, or if that witness was recovered, join it with an empty data directory (docs/on-call/lost-quorum.md)",
				answer.GetNode())
		case isVoter(answer, answer.GetNode()):
			running = append(running, answer.GetNode())
		}
	}
	slices.Sort(running)
	if len(running) > 0 {
		return fmt.Errorf("other nodes still run (%s), so nothing was changed. If they make a majority with this node, "+
			"start it. If not, stop and disable them, and recover on one node only",
			strings.Join(slices.Compact(running), ", "))
	}
	return nil
}
