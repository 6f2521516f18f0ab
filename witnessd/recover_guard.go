package witnessd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

const (
	probeTimeout = 2 * time.Second
	// duplicateInterval is how often a recovered node that is still alone asks its former peers.
	duplicateInterval = time.Second
	// uptimeTolerance is the smallest difference in uptime that shows which node started first.
	uptimeTolerance = 2 * time.Second

	// duplicateFile keeps a node from starting again after it has given way to another witness. It holds the reason.
	duplicateFile = "recovery-duplicate"
)

// nodeProbe asks other nodes for their own view, without a running node's connections.
type nodeProbe struct {
	identity *identity.Keeper // nil: --insecure
	dial     func(ctx context.Context, address string) (net.Conn, error)
}

// queryNodes returns the status of the nodes other than self. unclear describes nodes that accept a connection but fail
// the call.
func (p nodeProbe) queryNodes(
	ctx context.Context, self string, nodes []ledger.Node,
) (answers []*witnessv1.GetStatusResponse, unclear error) {
	var asking sync.WaitGroup
	var mu sync.Mutex
	asked := map[string]bool{}
	for _, n := range nodes {
		if n.ID == self || asked[n.APIAddress] {
			continue
		}
		asked[n.APIAddress] = true
		asking.Go(func() {
			var connected atomic.Bool
			answer, err := p.getStatus(ctx, n.APIAddress, &connected)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil && answer.GetNode() != self:
				answers = append(answers, answer)
			case err != nil && connected.Load():
				unclear = errors.Join(unclear, fmt.Errorf("%s at %s: %s", n.ID, n.APIAddress, status.Convert(err).Message()))
			}
		})
	}
	asking.Wait()
	return answers, unclear
}

// checkRaftPorts describes the nodes without an answer whose Raft port accepts connections. Such a node may vote,
// although its API is blocked or has moved.
func (p nodeProbe) checkRaftPorts(
	ctx context.Context, self string, nodes []ledger.Node, answers []*witnessv1.GetStatusResponse,
) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var dialing sync.WaitGroup
	open := make([]error, len(nodes))
	dialed := map[string]bool{}
	for i, n := range nodes {
		answered := slices.ContainsFunc(answers, func(a *witnessv1.GetStatusResponse) bool { return a.GetNode() == n.ID })
		if n.ID == self || answered || dialed[n.RaftAddress] {
			continue
		}
		dialed[n.RaftAddress] = true
		dialing.Go(func() {
			if conn, err := p.dial(ctx, n.RaftAddress); err == nil {
				_ = conn.Close()
				open[i] = fmt.Errorf("%s at %s: its API is unreachable", n.ID, n.RaftAddress)
			}
		})
	}
	dialing.Wait()
	return errors.Join(open...)
}

func (p nodeProbe) getStatus(
	ctx context.Context, address string, connected *atomic.Bool,
) (*witnessv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address),
		grpc.WithTransportCredentials(p.identity.Dialer(identity.Only(identity.Node))),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			c, err := p.dial(ctx, address)
			if err == nil {
				connected.Store(true)
			}
			return c, err
		}))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return witnessv1.NewWitnessServiceClient(conn).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: true})
}

// isJoining reports whether the node that has answered is empty or catching up. Its view proves nothing.
func isJoining(answer *witnessv1.GetStatusResponse) bool {
	return slices.ContainsFunc(answer.GetNodes(), func(n *witnessv1.NodeStatus) bool {
		p := n.GetParticipation()
		return n.GetId() == answer.GetNode() &&
			(p == witnessv1.Participation_PARTICIPATION_EMPTY || p == witnessv1.Participation_PARTICIPATION_CATCHING_UP)
	})
}

func isVoter(answer *witnessv1.GetStatusResponse, id string) bool {
	return slices.ContainsFunc(answer.GetNodes(), func(n *witnessv1.NodeStatus) bool {
		return n.GetId() == id && n.GetVoter()
	})
}

// mustYield reports whether a recovered node that is alone must stop for the node that has answered, because that one
// belongs to another recovered witness. The witness that ran first stays: agents may be using it.
func mustYield(self string, uptime time.Duration, other *witnessv1.GetStatusResponse) bool {
	if other.GetGeneration() == 0 || other.GetLeader() == self || isVoter(other, self) ||
		!isVoter(other, other.GetNode()) {
		return false // a node of the old witness, or one that waits to be added
	}
	var lead time.Duration
	for _, n := range other.GetNodes() {
		if n.GetId() == other.GetNode() {
			lead = n.GetUptime().AsDuration() - uptime
		} else if n.GetVoter() {
			return other.GetLeader() != "" // it has grown already
		}
	}
	return lead > uptimeTolerance || (lead > -uptimeTolerance && other.GetNode() < self)
}

// stopIfDuplicate stops this node if recover or restore was run on several nodes, each of which then leads its
// own witness. The first probe runs at startup, while rule R15 still keeps this node from deciding.
func (n *Node) stopIfDuplicate(ctx context.Context, probe nodeProbe) {
	uptime := startStopwatch()
	alone := func() bool {
		members := n.store.Servers()
		return len(members) == 1 && members[0].ID == n.config.Node
	}
	for n.ledger.Generation() > 0 && alone() && len(n.ledger.Nodes()) > 1 {
		// Nodes that fail are probed again in the next round.
		answers, _ := probe.queryNodes(ctx, n.config.Node, slices.Concat(n.ledger.Nodes(), n.config.configuredNodes()))
		for _, other := range answers {
			if !mustYield(n.config.Node, uptime(), other) {
				continue
			}
			reason := fmt.Sprintf("node %s was recovered or restored too, and two witnesses must not run. Join that one: "+
				"move the contents of %s away, delete nodes from the configuration, start this node and run witnessctl node add",
				other.GetNode(), n.config.DataDir)
			err := raftstore.WriteFile(filepath.Join(n.config.DataDir, duplicateFile), []byte(reason))
			n.onFault(errors.Join(errors.New(reason), err))
			return
		}
		if clock.Sleep(ctx, duplicateInterval) != nil {
			return
		}
	}
}

// CheckRecovery refuses to start a node whose recovery is unfinished, or has made a second witness.
func (c Config) CheckRecovery() error {
	if (raftstore.Replacement{Dir: c.DataDir}).Interrupted() {
		return fmt.Errorf("a recovery or restore of %s was interrupted: finish it with witnessd recover", c.DataDir)
	}
	path := filepath.Join(c.DataDir, duplicateFile)
	if reason, err := os.ReadFile(path); err == nil {
		return fmt.Errorf("%s. If that witness is gone for good, delete %s instead", reason, path)
	}
	return nil
}
