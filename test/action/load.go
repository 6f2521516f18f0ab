package action

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/test/workload"
)

// This file keeps healthy hosts busy. A load that fails without ever succeeding makes the run inconclusive.

const (
	// maxLoadSessions is the number of rows in load_rows, of which each session updates its own. They are wide: with
	// hundreds of sessions on one page, InnoDB can commit nothing for over a minute, and such a server is rightly left.
	maxLoadSessions = 1000
	// maxConnections leaves room for the other loads, the clients and the agent.
	maxConnections = "1200"
	// parallelLogins stays below the servers' listen queues.
	parallelLogins = 16
	// loadSetupTimeout bounds creating the tables and opening the sessions.
	loadSetupTimeout = 3 * time.Minute
	// drainTimeout is for how long the last statements of a load may run.
	drainTimeout = 15 * time.Second
)

// loadSQL holds an engine's statements for the loads.
type loadSQL struct {
	series     string // a table of the numbers from 1 to %d, in the column seq
	checkpoint string
	grants     []string
}

func (c *Config) loadSQL() loadSQL {
	if isPostgres(c) {
		return loadSQL{series: "generate_series(1, %d) seq", checkpoint: "checkpoint"}
	}
	return loadSQL{
		series: "seq_1_to_%d", checkpoint: "flush local tables load_pages for export; unlock tables",
		grants: []string{"grant reload on *.* to app@'%'"},
	}
}

func (s loadSQL) numbers(n int) string { return fmt.Sprintf(s.series, n) }

// insertMB returns a statement that inserts rows of 1 kB.
func (s loadSQL) insertMB(table string, mb int) string {
	return "insert into " + table + " select seq, 0, repeat(md5(concat(seq)), 30) from " + s.numbers(mb*1000)
}

func hasHardware(c *Config) bool { return c.EmulatedDisks && c.Cgroups && isSQL(c) }

// addHardware gives each host a disk and a share of the CPU, and its server room for the largest load.
func addHardware(c *Config) {
	c.EmulatedDisks, c.Cgroups = true, true
	if isPostgres(c) {
		c.Setup.Settings["max_connections"] = maxConnections
		return
	}
	for i, lines := range c.Setup.Lines {
		c.Setup.Lines[i] = slices.Concat(lines, []string{"[mariadbd]", "max_connections=" + maxConnections})
	}
}

// loads lists sessions first, because a busy server takes minutes to accept them all.
func loads() []Action {
	list := []Action{
		{Name: "sessions", Form: "%={100|400|1000|1000}@primary", Weight: 1, Start: startSessions},
		{Name: "bulk-load", Form: "%={10|50|200}@primary", Start: func(c *Call) { // megabytes in each transaction
			c.repeatSQL(1, func(int) []string {
				return []string{"truncate table load_bulk", c.Config.loadSQL().insertMB("load_bulk", c.parseNumber())}
			})
		}},
		{Name: "checkpoints", Form: "%@primary", Start: func(c *Call) {
			c.repeatSQL(1, func(int) []string {
				return []string{"update load_pages set n = n + 1 where id % 19 = 0", c.Config.loadSQL().checkpoint}
			})
		}},
		{Name: "backups", Form: "%@{primary|mirror}", Start: func(c *Call) { c.repeat(c.Host.StreamBackup) }},
		{Name: "reports", Form: "%={1|4|16}@mirror", Start: func(c *Call) { // Their snapshots can hold up the replay.
			c.repeatSQL(c.parseNumber(), func(int) []string {
				return []string{"select sum(p.n + r.n) from load_pages p, load_rows r where r.id <= 300"}
			})
		}},
	}
	for i, a := range list {
		list[i].Fits, list[i].Uses = hasHardware, a.Name
		list[i].Start = func(c *Call) { c.createLoadTables(); a.Start(c) }
	}
	return list
}

// startSessions starts sessions that compute for some milliseconds, commit, and never pause.
func startSessions(c *Call) {
	n := c.parseNumber()
	c.Must(testenv.Want(n <= maxLoadSessions, "step %s: the limit is %d", c.Text, maxLoadSessions))
	c.repeatSQL(n, func(session int) []string {
		return []string{fmt.Sprintf("select sum(seq) from %s; update load_rows set n = n + 1 where id = %d",
			c.Config.loadSQL().numbers(20_000), session+1)}
	})
}

func (c *Call) parseNumber() int {
	n, err := strconv.Atoi(c.Arg)
	c.Must(testenv.Want(err == nil && n > 0, "step %s: the argument must be a positive number", c.Text))
	return max(n, 0)
}

// createLoadTables runs before the first load.
func (c *Call) createLoadTables() {
	if c.hasLoadTables {
		return
	}
	c.hasLoadTables = true
	sql, primary := c.Config.loadSQL(), c.resolve("primary").Hosts[0]
	ctx, cancel := context.WithTimeout(c.Ctx, loadSetupTimeout)
	defer cancel()
	if sql.grants != nil {
		_, err := primary.Administer(ctx, sql.grants...)
		c.Must(err)
	}
	const columns = " (id int primary key, n bigint not null, filler varchar(1000))"
	s := &loadSession{host: primary, statements: []string{
		"create table load_rows" + columns, "create table load_pages" + columns, "create table load_bulk" + columns,
		sql.insertMB("load_rows", maxLoadSessions/1000), sql.insertMB("load_pages", 20),
	}}
	defer s.close()
	var err error
	c.Yield(func() { err = s.run(ctx) })
	c.Must(err)
}

// loadSession runs the same statements again and again.
type loadSession struct {
	host       *lab.Host
	statements []string
	conn       workload.Session // nil: not connected
}

func (s *loadSession) connect(ctx context.Context) (err error) {
	if s.conn == nil {
		s.conn, err = s.host.Connect(ctx)
	}
	return err
}

func (s *loadSession) run(ctx context.Context) error {
	if err := s.connect(ctx); err != nil {
		return err
	}
	for _, sql := range s.statements {
		if _, err := s.conn.Query(ctx, sql); err != nil {
			s.close()
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

func (s *loadSession) close() {
	if s.conn != nil {
		s.conn.Close()
		s.conn = nil
	}
}

// repeatSQL opens n sessions with the target, and only then lets them all run their statements until the repair.
func (c *Call) repeatSQL(n int, statements func(session int) []string) {
	sessions, work := make([]*loadSession, n), make([]func(context.Context) error, n)
	for i := range sessions {
		sessions[i] = &loadSession{host: c.Host, statements: statements(i)}
		work[i] = sessions[i].run
		c.Defer(sessions[i].close)
	}
	ctx, cancel := context.WithTimeout(c.Ctx, loadSetupTimeout)
	defer cancel()
	errs := make([]error, parallelLogins)
	var logins sync.WaitGroup
	for first := range errs {
		logins.Go(func() {
			for i := first; i < n && errs[first] == nil; i += parallelLogins {
				errs[first] = sessions[i].connect(ctx)
			}
		})
	}
	c.Yield(logins.Wait)
	c.Must(errs...)
	c.repeat(work...)
}

// repeat calls each function in a loop of its own until the repair.
func (c *Call) repeat(work ...func(context.Context) error) {
	ctx, abort := context.WithCancel(c.Ctx)
	var (
		loops   sync.WaitGroup
		ending  atomic.Bool
		done    atomic.Int64
		failure atomic.Pointer[error]
	)
	for _, do := range work {
		loops.Go(func() {
			for ctx.Err() == nil && !ending.Load() {
				switch err := do(ctx); {
				case err == nil:
					done.Add(1)
				case ctx.Err() == nil:
					failure.Store(&err)
					_ = clock.Sleep(ctx, time.Second)
				}
			}
		})
	}
	c.Defer(func() {
		defer abort()
		defer time.AfterFunc(drainTimeout, abort).Stop()
		if ending.Store(true); c.Host.IsOff() {
			abort()
		}
		c.Yield(loops.Wait)
		var err error
		if last := failure.Load(); last != nil {
			err = errors.New(strings.Join(strings.Fields((*last).Error()), " "))
		}
		c.Logf("%s has completed %d times; its last error: %v", c.Text, done.Load(), err)
		c.Expect(check.Inconclusive, done.Load() > 0 || err == nil, "step %s has only failed: %v", c.Text, err)
	})
}

// endLoads repairs the loads, and nothing else.
func (r *Run) endLoads() {
	isLoad := func(c *Call) bool { return c.Kind == Load }
	for _, c := range r.calls {
		c.due = c.due || isLoad(c)
	}
	r.yieldUntil(func() bool { return !slices.ContainsFunc(r.listActive(), isLoad) })
}
