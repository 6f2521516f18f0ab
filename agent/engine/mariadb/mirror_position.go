//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// partnerLook polls the mirror's replication position, which the primary does not track.
type partnerLook struct {
	mu       sync.Mutex
	session  *session
	address  string
	underway chan struct{} // closed when the query in flight returns; nil if there is none
	last     replica

	confirming time.Time // used only by queryMirror; see pollReplica
}

const (
	// partnerQuick is how long a health check waits for the mirror. The next check picks up a later response.
	partnerQuick = 100 * time.Millisecond
	// partnerSlow bounds the query itself.
	partnerSlow = 2 * time.Second
)

// look starts a query and returns its result if it arrives quickly, or else the previous result.
func (p *partnerLook) look(ctx context.Context, e *Engine, r *process.Run, address string) replica {
	p.mu.Lock()
	underway, waited := p.underway, p.underway != nil
	if !waited {
		underway = make(chan struct{})
		p.underway = underway
	}
	silent := p.last.trouble != ""
	p.mu.Unlock()
	if !waited && !e.background(ctx, r, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, partnerSlow)
		defer cancel()
		answer, err := p.ask(ctx, e, address)
		if err != nil {
			answer = replica{trouble: err.Error()}
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if err != nil {
			answer.received = p.last.received
		}
		p.last, p.underway = answer, nil
		close(underway)
	}) {
		return replica{}
	}
	if !silent {
		timer := time.NewTimer(partnerQuick)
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

// ask reads the mirror's replication status. Calls must not overlap.
func (p *partnerLook) ask(ctx context.Context, e *Engine, address string) (replica, error) {
	p.mu.Lock()
	s := p.session
	if s != nil && p.address != address {
		s.close()
		s = nil
	}
	p.mu.Unlock()
	if s == nil {
		password, err := e.ownPassword()
		if err != nil {
			return replica{}, err
		}
		if s, err = e.remote(address, password); err != nil {
			return replica{}, err
		}
		p.mu.Lock()
		p.session, p.address = s, address
		p.mu.Unlock()
	}
	answer, err := s.pollReplica(ctx, &p.confirming)
	answer.trouble = "" // The mirror's own agent reports replication errors.
	return answer, err
}

// mirrorAddress returns the mirror's address from the witness's record, or else from SHOW SLAVE HOSTS.
func (e *Engine) mirrorAddress(ctx context.Context) (string, error) {
	if known := e.partner().Address; known != "" {
		return known, nil
	}
	hosts, err := e.looking.query(ctx, "show slave hosts")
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

// checkFollows fails unless the mirror was receiving and applying when it was last asked.
func (p *partnerLook) checkFollows() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.last.receiving || !p.last.applying {
		return fmt.Errorf("the mirror does not replicate: %s", cmp.Or(p.last.trouble, p.last.applyTrouble, "it was stopped"))
	}
	return nil
}

func (p *partnerLook) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.session != nil {
		p.session.close()
		p.session = nil
	}
}
