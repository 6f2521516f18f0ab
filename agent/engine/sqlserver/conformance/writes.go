package conformance

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

const (
	table = "t"
	// loadInterval is the pause between two rounds of background writes.
	loadInterval = 50 * time.Millisecond
	// blockedSeconds is how long a write must go unanswered to count as blocked.
	blockedSeconds = 5
)

// ledger holds the rows that the instances have acknowledged since the databases were created.
type ledger struct {
	mu           sync.Mutex
	last         int
	acknowledged map[string][]string // by database
}

func (l *ledger) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged = map[string][]string{}
}

// insert commits a new row and records it if the commit is acknowledged.
func (l *ledger) insert(ctx context.Context, client *sqlserver.Client, database string) error {
	l.mu.Lock()
	l.last++
	value := strconv.Itoa(l.last)
	l.mu.Unlock()
	if _, err := client.Admin(ctx, tsql.Insert(database, table, value)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[database] = append(l.acknowledged[database], value)
	return nil
}

func (l *ledger) rows(database string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acknowledged[database]
}

// acceptsWrites waits until s has acknowledged a write to every database.
func (r *run) acceptsWrites(s *server) step { return r.await("write on "+s.name, r.writeRows(s)) }

// writeRows inserts one row into every database.
func (r *run) writeRows(s *server) step {
	return func(ctx context.Context) error {
		for _, database := range r.databases {
			if err := r.ledger.insert(ctx, s.client(), database); err != nil {
				return err
			}
		}
		return nil
	}
}

// refusesWrites fails if s acknowledges a write to any database, and otherwise adds what a client gets to the answer.
func (r *run) refusesWrites(s *server, when string) step {
	return func(ctx context.Context) error {
		var err error
		for _, database := range r.databases {
			err = withTimeout(r.seconds(blockedSeconds), func(ctx context.Context) error {
				return r.ledger.insert(ctx, s.client(), database)
			})(ctx)
			if err == nil {
				return fmt.Errorf("%s acknowledged a write to %s %s", s.name, database, when)
			}
		}
		r.addFinding("a write %s gets %s", when, describeFailure(err))
		return ctx.Err()
	}
}

// startLoad writes to s in the background until stopLoad is called or the check ends.
func (r *run) startLoad(s *server) step {
	return r.all(r.acceptsWrites(s), func(ctx context.Context) error {
		client := sqlserver.NewClient(r.adminConfig(s.Address), s.Address)
		databases := r.databases
		stop := runEvery(context.WithoutCancel(ctx), loadInterval, func(ctx context.Context) {
			for _, database := range databases {
				r.ledger.insert(ctx, client, database) //nolint:errcheck // only acknowledged rows matter
			}
		})
		r.endLoad = sync.OnceValue(func() error {
			stop()
			return client.Close()
		})
		r.afterCheck = append(r.afterCheck, r.endLoad)
		return nil
	}, sleepStep(4*loadInterval))
}

func (r *run) stopLoad(context.Context) error { return r.endLoad() }

// hasEveryRow fails if s lacks a row that any instance has acknowledged.
func (r *run) hasEveryRow(s *server) step {
	return r.await("read the rows on "+s.name, func(ctx context.Context) error {
		total := 0
		for _, database := range r.databases {
			acknowledged := r.ledger.rows(database)
			values, err := s.queryColumn(ctx, tsql.Select(database, table), "v")
			if err != nil {
				return err
			}
			if lost := countMissing(acknowledged, values); lost > 0 {
				return finalError{fmt.Errorf("%d of %d acknowledged rows of %s are lost", lost, len(acknowledged), database)}
			}
			total += len(acknowledged)
		}
		if total == 0 {
			return finalError{errors.New("no row was acknowledged, so nothing is proved")}
		}
		r.addFinding("all %d acknowledged rows are on %s", total, s.name)
		return nil
	})
}

// countMissing counts the wanted values that are not present.
func countMissing(wanted, present []string) (n int) {
	set := map[string]bool{}
	for _, value := range present {
		set[value] = true
	}
	for _, value := range wanted {
		if !set[value] {
			n++
		}
	}
	return n
}
