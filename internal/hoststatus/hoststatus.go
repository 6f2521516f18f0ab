// Package hoststatus defines what a running agent reports to "witness-agent status" over its control socket. The socket
// needs no certificate and no HTTP listener, and the agent's loop itself responds, so a report is never stale.
package hoststatus

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"path/filepath"
)

// Request selects the status on the control socket.
type Request struct{ Status bool }

// Report is the agent's response.
type Report struct {
	Host      string
	Problems  []string // of the connections to the witness nodes
	Instances []Instance
	Cluster   *Cluster // nil unless the host is a node of a corosync cluster
}

// Role is a host's part in its pair.
type Role string

// The roles. An instance has none until its pair has formed.
const (
	Primary Role = "primary"
	Mirror  Role = "mirror"
	Replica Role = "replica"
)

// Instance is the state of one database.
type Instance struct {
	Name, Pair string
	Role       Role
	Partner    string // the mirror of a primary, and otherwise the primary

	WitnessReachable, PartnerReachable bool

	Responsive  bool // a recent health check has returned; if not, the facts about the database are outdated
	Starting    bool // the agent has just started, so the facts about the database are not known yet
	Running     bool
	Watched     bool // another product manages its failovers
	MayWrite    bool // it has a write lease, or needs none
	Writable    bool
	CommitsWait bool
	HandingOver bool
	Replicating bool // to the mirror, or from the primary
	Armed       bool

	Error    string // of the last operation or login
	Progress string // of a running operation
	Blocker  string // why a failover would not work
	Warning  string // the most urgent warning that is neither a blocker nor a notice

	BreakGlassAllowed, BreakGlassActive bool
	HostsOff                            []string // the hosts that must be off for break glass
}

// Cluster is the state of a corosync node.
type Cluster struct{ WitnessReachable, HasVote, Quorate bool }

// ErrOlderAgent means that the running agent's release has no status.
var ErrOlderAgent = errors.New("the running agent is of an earlier release, which cannot report its status")

// Socket returns the path of the agent's control socket.
func Socket(runDir string) string { return filepath.Join(runDir, "control") }

// Query asks the agent that runs with runDir. It returns the error of ctx if the agent does not respond in time.
func Query(ctx context.Context, runDir string) (r Report, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", Socket(runDir))
	if err != nil {
		return r, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err = json.NewEncoder(conn).Encode(Request{Status: true}); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return r, ctx.Err()
	case err == nil && r.Host == "": // it took the request for a query about break glass, which changes nothing
		return r, ErrOlderAgent
	}
	return r, err
}
