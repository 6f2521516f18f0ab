package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/lab"
)

const (
	// recoveryTimeout covers the slowest detection on the page, a connect timeout and the failover.
	recoveryTimeout = 15 * time.Second
	// longStatementSeconds is longer than every timeout on the page.
	longStatementSeconds = 8
	// ackDelay is longer than TCP's delayed acknowledgment.
	ackDelay = 300 * time.Millisecond

	insert = "INSERT INTO probe VALUES (1)"
)

// dialect is an engine's SQL. sleep takes seconds; block runs for long, and countBlocked counts the sessions in it.
// listRows joins the column n with commas.
type dialect struct{ sleep, block, countBlocked, listRows string }

var dialects = map[string]dialect{
	"postgres": {
		"SELECT pg_sleep(%d)", "SELECT pg_sleep(600)",
		"SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep(600)%'", "string_agg(n::text, ',')",
	},
	"mariadb": {
		// Connector/J would repeat a SELECT on the new primary by itself, and sleep again.
		"DO SLEEP(%d)", "DO SLEEP(600)",
		"SELECT count(*) FROM information_schema.processlist WHERE info LIKE 'DO SLEEP(600)%'", "group_concat(n)",
	},
}

// session is a connected client. A busy one waits for a result when the cable is pulled, so only keepalives or a read
// timeout can help it. An idle one sends a statement just afterwards, which suspends keepalives.
type session struct {
	driver
	*process
	busy bool
}

type scenario struct {
	sql          dialect
	plain, tuned *lab.ClientMachine
	monitor      *process
	sessions     []session
}

func (s *scenario) start(ctx context.Context, d driver) (*process, error) {
	machine := s.plain
	if d.kernel {
		machine = s.tuned
	}
	p, err := startProcess(ctx, machine, d.command)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := p.retry(ctx, "SELECT 1"); err != nil {
		return nil, fmt.Errorf("connect %s: %w", d.name, err)
	}
	return p, nil
}

// connect checks what the page says about long statements, and opens an idle and a busy session with each driver.
func (s *scenario) connect(ctx context.Context, drivers []driver) (err error) {
	if s.monitor, err = s.start(ctx, drivers[0]); err != nil {
		return err
	}
	if _, err := s.monitor.query(ctx, "CREATE TABLE probe (n int)"); err != nil {
		return err
	}
	if err := concurrently(drivers, func(d driver) error { return s.checkLongStatement(ctx, d) }); err != nil {
		return err
	}
	for _, d := range drivers {
		for _, busy := range []bool{false, true} {
			p, err := s.start(ctx, d)
			if err != nil {
				return err
			}
			s.sessions = append(s.sessions, session{d, p, busy})
		}
	}
	return nil
}

func (s *scenario) checkLongStatement(ctx context.Context, d driver) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	p, err := s.start(ctx, d)
	if err != nil {
		return err
	}
	long := fmt.Sprintf(s.sql.sleep, longStatementSeconds)
	_, err = p.query(ctx, long)
	if d.readTimeout {
		if !isStatementError(err) {
			return errors.Join(fmt.Errorf("%s: a long statement did not time out, as the page says it does", d.name), err)
		}
		if !d.canRaise {
			return nil
		}
		if _, err = p.query(ctx, "raise timeout"); err == nil {
			_, err = p.query(ctx, long)
		}
	}
	if err != nil {
		return fmt.Errorf("%s: a long statement failed: %w", d.name, err)
	}
	return nil
}

// block starts the busy sessions' statements, and waits until the server runs all of them.
func (s *scenario) block(ctx context.Context) error {
	busy := 0
	for _, c := range s.sessions {
		if c.busy {
			busy++
			if err := c.send(s.sql.block); err != nil {
				return err
			}
		}
	}
	for running := ""; running != strconv.Itoa(busy); time.Sleep(ackDelay) {
		var err error
		if running, err = s.monitor.query(ctx, s.sql.countBlocked); err != nil {
			return fmt.Errorf("wait for %d running statements: %w", busy, err)
		}
	}
	return nil
}

func (s *scenario) pullCable(ctx context.Context, primary *lab.Host, limit time.Duration) error {
	if err := s.block(ctx); err != nil {
		return err
	}
	if err := primary.Unplug(); err != nil {
		return err
	}
	pulled := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return concurrently(s.sessions, func(c session) error {
		name, err := c.name+", idle", error(nil)
		if c.busy {
			name = c.name + ", in a statement"
			_, err = c.receive(ctx)
		}
		if err == nil || isStatementError(err) {
			err = c.retry(ctx, insert)
		}
		switch {
		case c.control && errors.Is(err, context.DeadlineExceeded):
			fmt.Printf("%-46s still hangs after %v, as expected\n", name, limit)
		case c.control:
			return errors.Join(fmt.Errorf("%s did not hang, so this run proves nothing about the settings", name), err)
		case err != nil:
			return fmt.Errorf("%s cannot write %v after the cable was pulled: %w", name, limit, err)
		default:
			fmt.Printf("%-46s writes again after %.1f s\n", name, time.Since(pulled).Seconds())
		}
		return nil
	})
}

func concurrently[T any](items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var group sync.WaitGroup
	for i, item := range items {
		group.Go(func() { errs[i] = do(item) })
	}
	group.Wait()
	return errors.Join(errs...)
}
