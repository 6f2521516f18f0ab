package conformance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

const (
	// shutdownTimeout bounds the wait for an answer to SHUTDOWN, which usually breaks the connection instead.
	shutdownTimeout = 5 * time.Second
	// startRetrySeconds is how long an instance may take to accept logins before its start command is repeated. A start
	// that overlaps the end of the previous process has no effect.
	startRetrySeconds = 20
)

// processState returns whether the instance runs, and a name for this run of its process.
func (s *server) processState() (running bool, run string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.stopped, strconv.Itoa(s.starts)
}

func (s *server) ping(ctx context.Context) error {
	_, err := s.client().Started(ctx)
	return err
}

// killInstance kills an instance and waits until it no longer responds.
func (r *run) killInstance(s *server) step {
	return func(ctx context.Context) error {
		if running, _ := s.processState(); !running {
			return nil
		}
		if s.Start == nil {
			return fmt.Errorf("%s has to be killed, but it has no --start-command", s.name)
		}
		s.mu.Lock()
		s.stopped = true
		s.mu.Unlock()
		var refusal error
		if s.Kill == nil {
			refusal = withTimeout(shutdownTimeout, s.admin(tsql.Shutdown()))(ctx)
		} else {
			refusal = s.Kill(ctx)
			r.recorder.Event(s.Address, transcript.EventKill)
		}
		refusal = errors.Join(refusal, s.closeClient())
		return r.await("end "+s.name, func(ctx context.Context) error {
			err := s.ping(ctx)
			if sqlserver.ClassOf(err) == sqlserver.ClassUnreachable && ctx.Err() == nil {
				return nil
			}
			return errors.Join(errors.New("it still answers; nothing else may restart it"), refusal, err)
		})(ctx)
	}
}

// startInstance starts a killed instance and waits until it accepts logins.
func (r *run) startInstance(s *server) step {
	return func(ctx context.Context) error {
		if running, _ := s.processState(); running {
			return nil
		}
		record := sync.OnceFunc(func() { r.recorder.Event(s.Address, transcript.EventStart) })
		err := r.retry(ctx, "start "+s.name, func(ctx context.Context) error {
			// The command may fail because an earlier attempt has worked.
			failed := s.Start(ctx)
			record()
			if err := withTimeout(r.seconds(startRetrySeconds), r.await("log in", s.ping))(ctx); err != nil {
				return errors.Join(failed, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.stopped = false
		s.starts++
		return nil
	}
}

// process lets an engine control an instance through kill and start, in place of a service manager.
type process struct {
	run    *run
	server *server
	exits  chan engine.Exit
}

var _ service.Service = (*process)(nil)

func (p *process) Look(context.Context) (service.Process, error) {
	running, run := p.server.processState()
	if !running {
		return service.Process{}, nil
	}
	return service.Process{Run: run, Running: true}, nil
}

func (p *process) Start(ctx context.Context) error             { return p.run.startInstance(p.server)(ctx) }
func (p *process) Stop(ctx context.Context) error              { return p.Kill(ctx) }
func (p *process) Kill(ctx context.Context) error              { return p.run.killInstance(p.server)(ctx) }
func (p *process) Exits() <-chan engine.Exit                   { return p.exits }
func (p *process) RestartGate(context.Context) (string, error) { return "", nil }
func (p *process) Close() error                                { return nil }

// crash simulates an unexpected exit.
func (p *process) crash(ctx context.Context) error {
	_, run := p.server.processState()
	if err := p.Kill(ctx); err != nil {
		return err
	}
	engine.Deliver(p.exits, engine.Exit{Run: run, Reason: "killed by the conformance check"})
	return nil
}

// cutLink silently drops the packets between the two partners.
func (r *run) cutLink(ctx context.Context) error {
	r.linkCut = true
	defer r.recorder.Event(r.a.Address, transcript.EventCut)
	return r.Cut(ctx)
}

// healLink undoes cutLink, if it was called.
func (r *run) healLink(ctx context.Context) error {
	if !r.linkCut {
		return nil
	}
	if err := r.Heal(ctx); err != nil {
		return fmt.Errorf("heal the link: %w", err)
	}
	r.recorder.Event(r.a.Address, transcript.EventHeal)
	r.linkCut = false
	return nil
}
