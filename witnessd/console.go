package witnessd

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/console"
	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/witnessd/rpc"
)

// readOnlyConsole is the read-only console on http.listen. It shows anyone who can connect everything that a node may
// read. It uses the API like any other client, which also routes its calls to the leader.
type readOnlyConsole struct {
	*console.Console
	api *grpc.ClientConn
}

func (n *Node) newConsole(o Options) (*readOnlyConsole, error) {
	if !n.config.HTTP.Console {
		return nil, nil
	}
	api, err := grpc.NewClient("passthrough:///"+url.PathEscape(n.config.API.Advertise),
		grpc.WithTransportCredentials(n.identity.Dialer(identity.Only(identity.Node))),
		grpc.WithContextDialer(o.DialAPI), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(rpc.MaxResponseBytes)))
	if err != nil {
		return nil, fmt.Errorf("prepare the console: %w", err)
	}
	// Accept only this node's own host names, to prevent DNS rebinding.
	var names []string
	if name, err := os.Hostname(); err == nil {
		names = append(names, name)
	}
	for _, address := range []string{n.config.API.Advertise, n.config.Raft.Advertise} {
		if name, _, err := net.SplitHostPort(address); err == nil {
			names = append(names, name)
		}
	}
	options := console.Options{Witness: api, Names: names, Zone: time.Local}
	if n.identity != nil {
		options.Name = n.identity.Self().Witness
	}
	return &readOnlyConsole{console.New(options), api}, nil
}
