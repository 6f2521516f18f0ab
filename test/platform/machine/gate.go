//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

const gatePort = "6432"

// restartGates checks that systemd keeps the gates' sessions and listeners through a restart, but not through a stop.
func restartGates(ctx context.Context, l *testbed) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	primary, mirror, err := l.currentHosts(ctx)
	if err != nil {
		return err
	}
	hosts := []*host{primary, mirror}
	var sessions []workload.Session
	for _, h := range hosts {
		s, err := h.openGateSession(ctx)
		if err != nil {
			return err
		}
		defer s.Close()
		sessions = append(sessions, s)
	}
	for _, h := range hosts {
		if err := h.restartWhileDialing(ctx); err != nil {
			return err
		}
		for n, s := range sessions {
			if _, err := s.Query(ctx, "select 1"); err != nil {
				return fmt.Errorf("restarting the agent of %s cut a session at the gate of %s: %w", h.name, hosts[n].name, err)
			}
		}
	}
	_, stopErr := mirror.run(ctx, "systemctl stop witness-agent")
	refused := testenv.Poll(ctx, 10*time.Second, func() error {
		return testenv.Want(errors.Is(mirror.dialGate(), syscall.ECONNREFUSED), "clients queue at a stopped agent's gate")
	})
	_, startErr := mirror.run(ctx, "systemctl start witness-agent")
	return errors.Join(stopErr, refused, startErr)
}

// openGateSession turns the host's gate on and connects through it.
func (h *host) openGateSession(ctx context.Context) (s workload.Session, err error) {
	if _, err := h.run(ctx, `sed -i '/^    gate:/,/listen:/s/listen: .*/listen: "`+h.address+":"+gatePort+
		`"/' /etc/witnessd/witness-agent.yaml && systemctl restart witness-agent`); err != nil {
		return nil, err
	}
	err = testenv.Poll(ctx, 30*time.Second, func() (err error) {
		s, err = connectPostgres(ctx, h.address+" port="+gatePort, false)
		return err
	})
	return s, err
}

// restartWhileDialing restarts the agent, and fails if its gate refuses a connection meanwhile.
func (h *host) restartWhileDialing(ctx context.Context) error {
	restarted := make(chan error, 1)
	go func() { _, err := h.run(ctx, "systemctl restart witness-agent"); restarted <- err }()
	for {
		select {
		case err := <-restarted:
			return err
		case <-time.After(20 * time.Millisecond):
		}
		if err := h.dialGate(); err != nil {
			return errors.Join(fmt.Errorf("connect while the agent restarts: %w", err), <-restarted)
		}
	}
}

func (h *host) dialGate() error {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(h.address, gatePort), 10*time.Second)
	if err != nil {
		return err
	}
	return conn.Close()
}
