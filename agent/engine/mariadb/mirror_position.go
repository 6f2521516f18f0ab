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

// partnerLook asks the mirror how far it has come. The primary does not know: it keeps no place for those who confirm.
type partnerLook struct {
	mu       sync.Mutex
	session  *session
	address  string
	underway chan struct{} // closed when the question that is asked has its answer; nil if none is
	last     replica

	confirming time.Time // belongs to ask; see pollReplica
}

const (
	// partnerQuick is how long a look waits for the mirror's answer; one that takes longer is for the next look.
	partnerQuick = 100 * time.Millisecond
	// partnerSlow bounds the question itself.
	partnerSlow = 2 * time.Second
)

// look returns what the mirror has said last, asked just now if it answers quickly.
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

// ask asks the mirror's server. It is called by one goroutine at a time.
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
	answer.trouble = "" // It is for the mirror's own agent to tell.
	return answer, err
}

// mirrorAddress is where the mirror's server is reached: as the witness's record says, or else as the mirror says
// itself.
func (e *Engine) mirrorAddress(ctx context.Context) (string, error) {
	if known := e.partner().Address; known != "" {
		return known, nil
	}
	hosts, err := e.looking.query(ctx, "show slave hosts")
	if err != nil {
		return "", fmt.Errorf("ask where the mirror is: %w", err)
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
