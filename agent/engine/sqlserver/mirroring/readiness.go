package mirroring

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// partnerCheckTimeout bounds the login at the partner, so that an unreachable host does not make a whole round
// stale.
const partnerCheckTimeout = 2 * time.Second

// SetPaired sets whether the instance belongs to a pair. Outside a pair the engine only polls.
func (e *Engine) SetPaired(paired bool) {
	e.unpaired.Store(!paired)
	e.Client.KeepConnections(paired)
}

// checkReadiness returns the latest result of the dry runs that the instance's role may need, and starts the next
// round.
func (e *Engine) checkReadiness(ctx context.Context, l snapshot, s engine.State) []engine.Warning {
	primary := s.Role == engine.RolePrimary
	synchronized := l.all(database.isSynchronous)
	// A cached result is invalid once the instance has made progress toward readiness.
	subject := fmt.Sprint(l.run, primary, synchronized, s.Following, e.knownPeer().Address)
	return e.readiness.Warnings(ctx, e.Instance, subject, func(ctx context.Context) []engine.Warning {
		if !primary {
			return e.checkMirror(ctx, &promotion{peer: e.knownPeer(), snapshot: l, redo: s.ServeIn}, s.Following)
		}
		list := append(e.InstanceWarnings(ctx, ""), e.releasePlan.Check(ctx, l)...)
		if !synchronized { // There is no synchronized mirror to hand over to, which the pair already reports.
			return list
		}
		return append(list, e.handoverPlan.Check(ctx, &handover{snapshot: l})...)
	})
}

// checkMirror runs its two parts concurrently: each logs in at the primary, which takes several round trips.
func (e *Engine) checkMirror(ctx context.Context, p *promotion, following bool) []engine.Warning {
	upstream := ""
	if following {
		upstream = p.peer.Address
	}
	ofInstance := make(chan []engine.Warning, 1)
	go func() { ofInstance <- e.InstanceWarnings(ctx, upstream) }()
	list := append(e.promotePlan.Check(ctx, p), <-ofInstance...)
	for i, w := range list {
		// After a handover there is nothing to ask the partner for, and a rolling upgrade needs that switchover.
		if w.Code == warning.PromoteHandBack.Code {
			list[i] = warning.PromoteHandBack.Fill(w)
		}
	}
	return list
}

// startWarnings reports what else would start the instance: a principal that starts without its agent accepts
// writes.
func (e *Engine) startWarnings(ctx context.Context) []engine.Warning {
	if e.unpaired.Load() {
		return nil
	}
	list, known := e.readiness.StartWarnings(ctx, e.Instance)
	if !known {
		return []engine.Warning{warning.StartCheckPending.With(
			"the agent is still checking what else could start SQL Server", "")}
	}
	return list
}

// ProbePartner logs in at the partner's instance on a new connection. The agent needs that login to ask for databases
// back, and to rejoin after a failover.
func (e *Engine) ProbePartner(ctx context.Context, peer engine.Peer) error {
	if behindGate(e.Config) && e.memory.Read().Principal {
		// The mirror's gate leads back to this instance. Clients only need it to accept connections.
		conn, err := socket.Dial(ctx, "tcp", peer.Address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	err := e.loginAt(ctx, peer)
	if errors.Is(err, sqlserver.ErrOwnInstance) || errors.Is(err, sqlserver.ErrNotReported) {
		return nil // A server answers there. On a mirror, checkPartner reports that it cannot be logged in to.
	}
	// An error that does not come from the client means that the login lacks a permission.
	if _, fromClient := errors.AsType[*sqlserver.Error](err); err != nil && !fromClient {
		return fmt.Errorf("%w: %w", engine.ErrLoginRefused, err)
	}
	if refusal := sqlserver.Refusal(err); refusal != "" {
		return fmt.Errorf("%w: %s", engine.ErrLoginRefused, refusal)
	}
	return err
}

// behindGate reports whether other hosts reach the instance only through the agent's gate. Both hosts of a pair
// are assumed to have the same layout.
func behindGate(cfg sqlserver.Config) bool {
	host, _, err := net.SplitHostPort(cfg.Listen)
	return err == nil && cfg.Address() != cfg.Listen && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

func (e *Engine) loginAt(ctx context.Context, peer engine.Peer) error {
	client := sqlserver.NewClient(e.Config, peer.Address)
	return errors.Join(client.CheckRights(ctx, sqlserver.RightMirroring), client.Close())
}

// checkPartner fails if a connected partner could not be asked to hand its databases back. A failover after the loss
// of its host or process needs no login there. One after the loss of only its agent does, unless the forced service
// happens to be quicker than the partner's next connection.
func (e *Engine) checkPartner(ctx context.Context, p *promotion) error {
	if len(p.snapshot.namesWhere(isConnectedMirror)) == 0 {
		return nil
	}
	if p.peer.Address == "" {
		return errors.New("the address of the partner's instance is not known yet")
	}
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, partnerCheckTimeout))
	defer cancel()
	if err := e.loginAt(ctx, p.peer); err != nil {
		cause := err.Error()
		if refusal := sqlserver.Refusal(err); refusal != "" {
			cause = refusal
		}
		return supervisor.WithRemedy(fmt.Errorf("if the instance on %s still runs then, the agent must ask it for the "+
			"databases, and cannot log in at %s: %s", p.peer.Host, p.peer.Address, cause),
			"give the agent the same login on both instances, a certificate that it can verify, and a way through the firewall")
	}
	return nil
}
