package lab

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/workload"
)

// The tables of the load on MariaDB are those of pgbench, with this many rows.
const (
	benchAccounts = 100_000
	benchTellers  = 100
	benchBranches = 10
)

// benchBatch is how many accounts are created in one transaction, which a mirror applies as a whole.
const benchBatch = 10_000

// benchMariaDB runs pgbench's default workload on MariaDB, from outside against the writable host. stop works as
// in [Pair.Pgbench].
func (p *Pair) benchMariaDB(ctx context.Context, sessions int) (stop func() (tps float64, err error), err error) {
	if err := p.benchMariaDBTables(ctx); err != nil {
		return nil, fmt.Errorf("create the load's tables: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	var (
		ended sync.WaitGroup
		made  atomic.Int64
		last  atomic.Pointer[error]
	)
	for range sessions {
		ended.Go(func() {
			for ctx.Err() == nil {
				if err := p.runTransfers(ctx, &made); ctx.Err() == nil {
					last.Store(&err)
				}
				_ = clock.Sleep(ctx, retryDelay)
			}
		})
	}
	began := time.Now()
	return func() (float64, error) {
		took := time.Since(began)
		cancel()
		ended.Wait()
		if made.Load() == 0 {
			err := errors.New("it never started")
			if reply := last.Load(); reply != nil {
				err = *reply
			}
			return 0, fmt.Errorf("the load completed no transaction: %w", err)
		}
		return float64(made.Load()) / took.Seconds(), nil
	}, nil
}

// connectPrimary returns a session with the host that accepts writes.
func (p *Pair) connectPrimary(ctx context.Context) (workload.Session, error) {
	a, b := p.Hosts[0], p.Hosts[1]
	return a.engine.(queryKit).openSession(ctx, &Client{To: []string{a.Database, b.Database}, outside: a.fleet.outside})
}

// benchMariaDBTables creates the tables unless this was done before.
func (p *Pair) benchMariaDBTables(ctx context.Context) error {
	p.benching.Lock()
	defer p.benching.Unlock()
	if p.benched {
		return nil
	}
	s, err := p.connectPrimary(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	statements := []string{
		"CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL, filler char(84) NOT NULL)",
		"CREATE TABLE tellers (id int PRIMARY KEY, balance int NOT NULL)",
		"CREATE TABLE branches (id int PRIMARY KEY, balance int NOT NULL)",
		"CREATE TABLE history (id bigint AUTO_INCREMENT PRIMARY KEY, account int, teller int, branch int, delta int, " +
			"at timestamp)",
		fmt.Sprintf("INSERT INTO tellers SELECT seq, 0 FROM seq_1_to_%d", benchTellers),
		fmt.Sprintf("INSERT INTO branches SELECT seq, 0 FROM seq_1_to_%d", benchBranches),
	}
	for from := 1; from <= benchAccounts; from += benchBatch {
		statements = append(statements, fmt.Sprintf("INSERT INTO accounts SELECT seq, 0, '' FROM seq_%d_to_%d", from,
			from+benchBatch-1))
	}
	for _, statement := range statements {
		if _, err := s.Query(ctx, statement); err != nil {
			return fmt.Errorf("%s: %w", statement, err)
		}
	}
	p.benched = true
	return nil
}

// runTransfers runs transactions in one session until the session ends.
func (p *Pair) runTransfers(ctx context.Context, made *atomic.Int64) error {
	s, err := p.connectPrimary(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	for {
		if err := runTransfer(ctx, s); err != nil {
			return err
		}
		made.Add(1)
	}
}

func runTransfer(ctx context.Context, s workload.Session) error {
	ctx, cancel := context.WithTimeout(ctx, benchStallTimeout)
	defer cancel()
	account, teller, branch := 1+rand.IntN(benchAccounts), 1+rand.IntN(benchTellers), 1+rand.IntN(benchBranches)
	delta := rand.IntN(10_001) - 5_000
	for _, statement := range []string{
		"START TRANSACTION",
		fmt.Sprintf("UPDATE accounts SET balance = balance + %d WHERE id = %d", delta, account),
		fmt.Sprintf("SELECT balance FROM accounts WHERE id = %d", account),
		fmt.Sprintf("UPDATE tellers SET balance = balance + %d WHERE id = %d", delta, teller),
		fmt.Sprintf("UPDATE branches SET balance = balance + %d WHERE id = %d", delta, branch),
		fmt.Sprintf("INSERT INTO history (account, teller, branch, delta, at) VALUES (%d, %d, %d, %d, NOW())", account,
			teller, branch, delta),
		"COMMIT",
	} {
		if _, err := s.Query(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}
