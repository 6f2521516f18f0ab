package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// Break glass (rule R18) reaches the running agent through a socket in run_dir. Only the agent's user and root
// can open it. It is not on the network, so a certificate alone can never make a host run standalone.

// BreakGlassRequest queries an instance, or makes it accept writes standalone.
type BreakGlassRequest struct {
	Instance string // may be empty if the host has only one
	// PartnerOff is the partner's name, typed by an operator to confirm that it is off. If empty, nothing changes.
	// The names of all spares must be given too, separated by commas.
	PartnerOff string
}

// BreakGlassStatus is the agent's answer.
type BreakGlassStatus struct {
	Instance, Pair, Partner string
	Spares                  string // further hosts that must be off, separated by commas
	Primary                 bool   // the host is the primary, as far as it knows
	Refusal                 string // why break glass is refused; empty if it is allowed
	Broken                  bool   // break glass is active, and the witness has not recorded it yet
	MayWrite                bool   // the host has a write lease, or needs none
	Writable                bool   // clients can commit
	Problem                 string // why the database does not accept writes
}

const (
	controlTimeout    = 10 * time.Second
	maxControlRequest = 4 << 10
)

// BreakGlass sends a request to the agent that runs with runDir.
func BreakGlass(ctx context.Context, runDir string, req BreakGlassRequest) (BreakGlassStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	var status BreakGlassStatus
	conn, err := new(net.Dialer).DialContext(ctx, "unix", agentfile.StatusSocket(runDir))
	if err != nil {
		return status, fmt.Errorf("reach this host's agent: %w; start the agent, and run this command as root", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err = json.NewEncoder(conn).Encode(req); err == nil {
		err = json.NewDecoder(conn).Decode(&status)
	}
	if err != nil {
		return status, fmt.Errorf("ask this host's agent: %w; see its log, then run this command again", err)
	}
	return status, nil
}

// controlServer turns requests on the control socket into events for the loop.
type controlServer struct {
	runDir string
	log    *slog.Logger
	post   func(event)
	spawn  func(func()) // starts a goroutine that the agent waits for on exit
}

// serveControl listens on the socket. The agent's other work does not depend on it, so a failure is only logged.
func (s controlServer) serveControl(ctx context.Context) {
	path := agentfile.StatusSocket(s.runDir)
	_ = os.Remove(path) // left by an agent that was killed; the lock on the state directory rules out a live one
	listener, err := new(net.ListenConfig).Listen(ctx, "unix", path)
	if err == nil {
		defer listener.Close()
		defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
		err = os.Chmod(path, 0o600)
	}
	for err == nil {
		var conn net.Conn
		if conn, err = listener.Accept(); err == nil {
			s.spawn(func() { s.answerControl(ctx, conn) })
		}
	}
	if !errors.Is(err, net.ErrClosed) {
		s.log.WarnContext(ctx, "status and break-glass will not work until run_dir is fixed and the agent restarted",
			"error", err)
	}
}

// breakGlassEvent carries a request to the loop.
type breakGlassEvent struct {
	BreakGlassRequest
	reply chan<- BreakGlassStatus
}

func (s controlServer) answerControl(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var req struct {
		BreakGlassRequest
		agentfile.StatusRequest
	}
	if json.NewDecoder(io.LimitReader(conn, maxControlRequest)).Decode(&req) != nil {
		return
	}
	if req.Status {
		reply := make(chan agentfile.StatusReport, 1)
		s.post(statusEvent{reply})
		forwardReply(ctx, conn, reply)
		return
	}
	reply := make(chan BreakGlassStatus, 1)
	s.post(breakGlassEvent{req.BreakGlassRequest, reply})
	forwardReply(ctx, conn, reply)
}

func forwardReply[T any](ctx context.Context, conn net.Conn, reply <-chan T) {
	select {
	case status := <-reply:
		_ = json.NewEncoder(conn).Encode(status) // the caller reports a missing answer
	case <-ctx.Done():
	}
}

// breakGlass answers a request in the loop.
func (a *Agent) breakGlass(ctx context.Context, e breakGlassEvent) error {
	i := a.findInstance(e.Instance)
	if e.Instance == "" && len(a.instances) == 1 {
		i = a.instances[0]
	}
	if i == nil {
		var names []string
		for _, i := range a.instances {
			names = append(names, i.name)
		}
		e.reply <- BreakGlassStatus{Refusal: "name one of this host's instances: " + strings.Join(names, ", ")}
		return nil
	}
	hosts := i.state.OverrideHosts()
	refusal := i.state.OverrideRefusal(a.clock())
	if refusal == "" && e.PartnerOff != "" {
		refusal = checkConfirmation(e.PartnerOff, hosts)
	}
	if refusal == "" && e.PartnerOff != "" {
		if err := a.step(ctx, i, lease.Override{}); err != nil {
			return err
		}
	}
	st := i.state.Status(a.clock())
	host := a.reportInstanceStatus(i, a.clock())
	healthy := host.Responsive && st.Engine.Stalled == 0 && i.health.LastError() == ""
	e.reply <- BreakGlassStatus{
		Instance: i.name, Pair: st.Name, Partner: hosts[0], Spares: strings.Join(hosts[1:], ","),
		Primary: st.Primary, Refusal: refusal,
		Broken: host.BreakGlassActive, MayWrite: host.MayWrite,
		Writable: host.Writable && healthy && st.Op == lease.OpNone && !i.state.OverridePending(),
		Problem:  cmp.Or(host.Error, i.health.LastError()),
	}
	return nil
}

// checkConfirmation returns a refusal unless the operator has typed exactly these hosts, in any order.
func checkConfirmation(typed string, hosts []string) string {
	names := strings.FieldsSeq(strings.ReplaceAll(typed, ",", " "))
	switch {
	case slices.Equal(slices.Sorted(names), slices.Sorted(slices.Values(hosts))):
		return ""
	case len(hosts) == 1:
		return fmt.Sprintf("the partner is %s, not %q", hosts[0], typed)
	}
	return fmt.Sprintf("the partner and every spare must be off, because any of them may have been promoted: "+
		"confirm %s, not %q", strings.Join(hosts, ","), typed)
}
