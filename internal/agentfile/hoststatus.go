package agentfile

import (
	"context"
	"encoding/json"
	"net"
	"path/filepath"
)

// This file defines what a running agent reports to "witness-agent status" over its control socket. The socket
// needs no certificate and no HTTP listener, and the agent's loop itself responds, so a report is never stale.

// StatusRequest selects the status on the control socket.
type StatusRequest struct{ Status bool }

// StatusReport is the agent's response.
type StatusReport struct {
	Host      string
	Problems  []string // of the connections to the witness nodes
	Instances []StatusInstance
	Cluster   *StatusCluster // nil unless the host is a node of a corosync cluster
}

// StatusRole is a host's part in its pair.
type StatusRole string

// The roles. An instance has none until its pair has formed.
const (
	StatusPrimary StatusRole = "primary"
	StatusMirror  StatusRole = "mirror"
	StatusReplica StatusRole = "replica"
)

// StatusInstance is the state of one database.
type StatusInstance struct {
	Name, Pair string
	Role       StatusRole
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

// StatusCluster is the state of a corosync node.
type StatusCluster struct{ WitnessReachable, HasVote, Quorate bool }

// StatusSocket returns the path of the agent's control socket.
func StatusSocket(runDir string) string { return filepath.Join(runDir, "control") }

// QueryStatus asks the agent that runs with runDir. It returns the error of ctx if the agent does not respond in time.
func QueryStatus(ctx context.Context, runDir string) (r StatusReport, err error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", StatusSocket(runDir))
	if err != nil {
		return r, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err = json.NewEncoder(conn).Encode(StatusRequest{Status: true}); err == nil {
		err = json.NewDecoder(conn).Decode(&r)
	}
	if err != nil && ctx.Err() != nil {
		return r, ctx.Err()
	}
	return r, err
}
