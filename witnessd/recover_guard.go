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
	"time"

	"google.golang.org/grpc"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

const (
	probeTimeout = 2 * time.Second
	// duplicateInterval is how often a recovered node that is still alone asks its former peers.
	duplicateInterval = time.Second
	// sameStart is by how much two uptimes must differ to say which node started first.
	sameStart = 2 * time.Second

	// duplicateFile keeps a node from starting again after it has given way to another witness. It holds the reason.
	duplicateFile = "recovery-duplicate"
)

// nodeProbe asks other nodes for their own view, without a running node's connections.
type nodeProbe struct {
	identity *identity.Keeper                                            // nil: --insecure
	dial     func(ctx context.Context, address string) (net.Conn, error) // nil: TCP
}

// ask returns the answers of those nodes other than self that answer.
func (p nodeProbe) ask(ctx context.Context, self string, nodes []ledger.Node) (answers []*witnessv1.GetStatusResponse) {
	var asking sync.WaitGroup
	var mu sync.Mutex
	asked := map[string]bool{}
	for _, n := range nodes {
		if n.ID == self || asked[n.APIAddress] {
			continue
		}
		asked[n.APIAddress] = true
		asking.Go(func() {
			if status, err := p.status(ctx, n.APIAddress); err == nil && status.GetNode() != self {
				mu.Lock()
				defer mu.Unlock()
				answers = append(answers, status)
			}
		})
	}
	asking.Wait()
	return answers
}

func (p nodeProbe) status(ctx context.Context, address string) (*witnessv1.GetStatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(p.identity.Dialer(identity.Only(identity.Node))), grpc.WithNoProxy(),
	}
	if p.dial != nil {
		options = append(options, grpc.WithContextDialer(p.dial))
	}
	conn, err := grpc.NewClient("passthrough:///"+url.PathEscape(address), options...)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return witnessv1.NewWitnessServiceClient(conn).GetStatus(ctx, &witnessv1.GetStatusRequest{Local: true})
}

func isVoter(status *witnessv1.GetStatusResponse, id string) bool {
	return slices.ContainsFunc(status.GetNodes(), func(n *witnessv1.NodeStatus) bool {
		return n.GetId() == id && n.GetVoter()
	})
}

// givesWay reports whether a recovered node that is alone must stop for the node that has answered, because that one
// belongs to another recovered witness. The witness that ran first stays: agents may be using it.
func givesWay(self string, uptime time.Duration, other *witnessv1.GetStatusResponse) bool {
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
	return lead > sameStart || lead > -sameStart && other.GetNode() < self
}

// stopIfDuplicate stops this node if recover or restore was run on several nodes, each of which then leads a witness of
// its own. The first question is asked at the start, while rule R15 still keeps this node from deciding.
func (n *Node) stopIfDuplicate(ctx context.Context, probe nodeProbe) {
	uptime := stopwatch()
	for n.ledger.Generation() > 0 && len(n.store.Servers()) == 1 && len(n.ledger.Nodes()) > 1 {
		for _, other := range probe.ask(ctx, n.config.Node, slices.Concat(n.ledger.Nodes(), n.config.known())) {
			if !givesWay(n.config.Node, uptime(), other) {
				continue
			}
			reason := fmt.Sprintf("node %s was recovered or restored too, and two witnesses must not run. Join that one: "+
				"move the contents of %s away, set join: true, start this node and run witnessctl node add",
				other.GetNode(), n.config.DataDir)
			err := raftstore.WriteFile(filepath.Join(n.config.DataDir, duplicateFile), []byte(reason))
			n.onFault(errors.Join(errors.New(reason), err))
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(duplicateInterval):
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
