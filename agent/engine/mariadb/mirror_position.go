//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// mirrorPoller polls the mirror's replication position, which the primary does not track.
type mirrorPoller struct {
	mu       sync.Mutex
	session  *sqlconn.Session
	address  string
	underway chan struct{} // closed when the query in flight returns; nil if there is none
	last     sqlconn.ReplicaStatus
	source   string // the address that last describes

	// Only queryMirror uses these.
	confirming time.Time // see PollReplica
	pinned     string    // the certificates with which session was opened
	nextUpdate time.Time // before which the mirror's agent is not asked for a certificate again
}

const (
	// mirrorWaitTimeout is how long a health check waits for the mirror. The next check picks up a later response.
	mirrorWaitTimeout = 100 * time.Millisecond
	// mirrorQueryTimeout bounds the query itself.
	mirrorQueryTimeout = 2 * time.Second
	// pinUpdateInterval keeps a login that fails in every poll from using up the rate limit of the agents' link.
	pinUpdateInterval = time.Second
)

// pollStatus starts a query and returns its result if it arrives quickly, or else the previous result.
func (p *mirrorPoller) pollStatus(
	ctx context.Context, e *Engine, r *process.Run, address string,
) sqlconn.ReplicaStatus {
	p.mu.Lock()
	if p.source != address {
		p.source = address
		p.last = sqlconn.ReplicaStatus{}
	}
	underway := p.underway
	waited := p.underway != nil
	if !waited {
		underway = make(chan struct{})
		p.underway = underway
	}
	unreachable := p.last.LastError != ""
	p.mu.Unlock()
	if !waited && !e.tasks.Go(ctx, r.Gone, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, mirrorQueryTimeout))
		defer cancel()
		answer, err := p.queryMirror(ctx, e, address)
		if err != nil {
			answer = sqlconn.ReplicaStatus{LastError: err.Error()}
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if err != nil {
			answer.Received = p.last.Received
		}
		p.underway = nil
		if p.source == address { // Otherwise a former mirror has answered.
			p.last = answer
		}
		close(underway)
	}) {
		return sqlconn.ReplicaStatus{}
	}
	if !unreachable {
		timer := time.NewTimer(mirrorWaitTimeout)
		defer timer.Stop()
		select {
		case <-underway:
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// queryMirror reads the mirror's replication status. Calls must not overlap.
func (p *mirrorPoller) queryMirror(ctx context.Context, e *Engine, address string) (sqlconn.ReplicaStatus, error) {
	peer := engine.Peer{Address: address}
	known := e.currentPeer()
	pin, _ := e.inst.Pin(address) // A login reports the error.
	mayAsk := !pin.IsKnown() || clock.Now().After(p.nextUpdate)
	if known.Address == address && known.Certificate != nil && mayAsk {
		peer.Host = known.Host
		peer.Certificate = func(ctx context.Context) ([]byte, error) {
			if err := clock.Sleep(ctx, p.nextUpdate.Sub(clock.Now())); err != nil {
				return nil, err
			}
			p.nextUpdate = clock.Now().Add(pinUpdateInterval)
			return known.Certificate(ctx)
		}
	}
	var answer sqlconn.ReplicaStatus
	err := e.inst.WithCurrentPin(ctx, peer, func() (err error) {
		answer, err = p.queryOnce(ctx, e, address)
		return err
	})
	return answer, err
}

// queryOnce is queryMirror with the present pin.
func (p *mirrorPoller) queryOnce(ctx context.Context, e *Engine, address string) (sqlconn.ReplicaStatus, error) {
	pin, _ := e.inst.Pin(address) // A login reports the error.
	p.mu.Lock()
	s := p.session
	if s != nil && (p.address != address || p.pinned != string(pin.Certificates)) {
		s.Close()
		s = nil
		p.session = nil
		p.confirming = time.Time{}
	}
	p.mu.Unlock()
	p.pinned = string(pin.Certificates)
	if s == nil {
		password, err := e.inst.ReplicationPassword()
		if err != nil {
			return sqlconn.ReplicaStatus{}, err
		}
		if s, err = e.inst.OpenRemote(address, e.cfg.ReplicationUser, password); err != nil {
			return sqlconn.ReplicaStatus{}, err
		}
		p.mu.Lock()
		p.session = s
		p.address = address
		p.mu.Unlock()
	}
	answer, err := s.PollReplica(ctx, &p.confirming)
	answer.LastError = "" // The mirror's own agent reports replication errors.
	if err == nil {
		err = e.confirmMirrorSync(ctx, s, address)
	}
	return answer, err
}

// mirrorAddress returns the mirror's address from the witness's record, or else from SHOW SLAVE HOSTS.
func (e *Engine) mirrorAddress(ctx context.Context) (string, error) {
	if known := e.currentMirror().Address; known != "" || e.hasReplicas() {
		return known, nil
	}
	hosts, err := e.pollConn.Query(ctx, "show slave hosts")
	if err != nil {
		return "", fmt.Errorf("query the mirror's address: %w", err)
	}
	for _, found := range hosts {
		if found["host"] != "" {
			return net.JoinHostPort(found["host"], found["port"]), nil
		}
	}
	return "", nil
}

// lastReceived returns what the mirror had received when it last answered.
func (p *mirrorPoller) lastReceived() binlog.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last.Received
}

// checkFollows fails unless the mirror was receiving and applying when it was last asked.
func (p *mirrorPoller) checkFollows() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.Receiving || !p.last.Applying {
		return fmt.Errorf("the mirror does not replicate: %s", cmp.Or(p.last.LastError, p.last.ApplyError, "it was stopped"))
	}
	return nil
}

func (p *mirrorPoller) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.session != nil {
		p.session.Close()
		p.session = nil
	}
}
