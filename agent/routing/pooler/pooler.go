// Package pooler pauses the PgBouncers in front of a pair during a switchover, so that clients between
// transactions wait instead of being disconnected.
//
// Leases never wait for a pooler. If one is unreachable, its clients see an ordinary switchover, unless
// [Config.Drain] is set.
package pooler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Config names the PgBouncers in front of an instance.
type Config struct {
	// Consoles are libpq connection strings. They have no password and no database, because the console's name is
	// fixed.
	Consoles []string `yaml:"consoles"`
	// Databases are the entries in PgBouncer's configuration that point to the pair.
	Databases []string `yaml:"databases"`
	// Wait is how long transactions may take to finish.
	Wait time.Duration `yaml:"wait"`
	// Drain makes a switchover fail instead of cutting the transactions that outlast Wait.
	Drain bool `yaml:"drain"`
}

// Default returns the configuration without poolers.
func Default() Config { return Config{Wait: 500 * time.Millisecond} }

// Validate returns all errors in the configuration.
func (c Config) Validate() error {
	var wrong []error
	for _, console := range c.Consoles {
		if hasPassword(console) {
			wrong = append(wrong, errors.New("consoles: a password does not belong here: name a file with passfile="))
			continue
		}
		if _, err := ParseConsole(console); err != nil {
			wrong = append(wrong, fmt.Errorf("consoles: %w", err))
		}
	}
	if (len(c.Consoles) > 0) != (len(c.Databases) > 0) {
		wrong = append(wrong, errors.New("consoles and databases go together: where PgBouncer is, and which of its "+
			"databases lead to this pair"))
	}
	if len(c.Consoles) == 0 {
		if c.Drain {
			wrong = append(wrong, errors.New("drain needs consoles: only PgBouncer can hold new transactions back"))
		}
		return errors.Join(wrong...)
	}
	if c.Wait <= 0 || c.Wait > 10*time.Second {
		wrong = append(wrong, fmt.Errorf("wait (%v) must be above 0 and at most 10s: clients wait for as long", c.Wait))
	}
	return errors.Join(wrong...)
}

// passwordKey matches a password in a keyword/value string, allowing spaces before the equals sign.
var passwordKey = regexp.MustCompile(`password\s*=`)

// hasPassword reports whether a connection string itself contains a password. The parser's result cannot show
// that, because it includes passwords from a file or the environment, which are allowed.
func hasPassword(console string) bool {
	if !IsURL(console) {
		return passwordKey.MatchString(console)
	}
	u, err := url.Parse(console)
	if err != nil {
		return strings.Contains(console, "@") || passwordKey.MatchString(console) // unparsable: assume the worst
	}
	_, has := u.User.Password()
	return has || u.Query().Has("password") || u.Query().Has("sslpassword")
}

// ConsoleAddress returns a console's host and port for display. The rest of the connection string may be sensitive.
func ConsoleAddress(console string) string {
	c, err := ParseConsole(console)
	if err != nil {
		return "an invalid connection string"
	}
	return net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port)))
}

// Poolers controls the poolers of one instance. It is safe for concurrent use.
type Poolers struct {
	ctx    context.Context
	config Config
	log    *slog.Logger
	// markerPath names a file that exists while the poolers may be paused. It survives a reboot, as a remote
	// PgBouncer does.
	markerPath string
	markerMu   sync.Mutex // held while the marker is written, so the loop must not take it

	mu           sync.Mutex
	held         bool               // an agent may have paused the poolers and not resumed them
	pausePending bool               // a PAUSE got no response and may take effect late
	resuming     bool               // Resume is in progress
	stop         context.CancelFunc // cancels the Resume in progress
	stalls       [2]stall           // the last two, newest first
	running      sync.WaitGroup
}

// New returns the poolers of an instance, which work until ctx ends. The file at markerPath records a PAUSE by an
// earlier run. Without it, a PAUSE is considered manual and left alone.
func New(ctx context.Context, c Config, markerPath string, log *slog.Logger) *Poolers {
	p := &Poolers{ctx: ctx, config: c, log: log, markerPath: markerPath, stop: func() {}}
	if _, err := os.Stat(markerPath); err == nil && len(c.Consoles) > 0 {
		p.held = true
		p.pausePending = true
	}
	return p
}

// Pause sends PAUSE and returns when all transactions have finished, or after [Config.Wait]. Clients wait until
// either host calls Resume.
func (p *Poolers) Pause(ctx context.Context) {
	if len(p.config.Consoles) == 0 {
		return
	}
	if err := p.pause(ctx); err != nil {
		p.log.WarnContext(ctx, "pgbouncer PAUSE incomplete; clients in a transaction will be disconnected", "error", err)
	}
}

// pause returns an error for each database that has not drained.
func (p *Poolers) pause(ctx context.Context) error {
	p.Close() // a pending Resume must not undo this PAUSE
	p.mu.Lock()
	p.held = true
	p.pausePending = true
	p.mu.Unlock()
	p.saveMarker(ctx)
	began := clock.Now()
	ctx, cancel := context.WithTimeout(ctx, p.config.Wait)
	defer cancel()
	var all sync.WaitGroup
	targets := slices.Collect(p.targets)
	failures := make([]error, len(targets))
	for n, t := range targets {
		all.Go(func() {
			if err := t.sendCommand(ctx, "PAUSE"); err != nil {
				failures[n] = fmt.Errorf("%s: %w", ConsoleAddress(t.console), err)
			}
		})
	}
	all.Wait()
	err := errors.Join(failures...)
	p.mu.Lock()
	p.pausePending = err != nil
	p.mu.Unlock()
	p.log.InfoContext(ctx, "pgbouncer paused", "took", clock.Since(began).Round(time.Millisecond), "drained", err == nil)
	return err
}

// Suspect records that the partner's agent may have paused the poolers, so this agent must resume them too.
func (p *Poolers) Suspect(ctx context.Context) {
	if len(p.config.Consoles) == 0 {
		return
	}
	p.mu.Lock()
	p.stop()
	p.held = true
	p.resuming = false
	p.mu.Unlock()
	p.running.Go(func() { p.saveMarker(ctx) }) // the caller is in the middle of a promotion
}

// saveMarker creates the marker while the poolers may be paused, which makes the agent's next run resume them, and
// removes it otherwise.
func (p *Poolers) saveMarker(ctx context.Context) {
	p.markerMu.Lock()
	defer p.markerMu.Unlock()
	if !p.MayBePaused() {
		if err := filesys.Remove(p.markerPath); err != nil {
			p.log.WarnContext(ctx, "cannot remove the PAUSE marker: the next start of this agent may undo a manual PAUSE of "+
				"PgBouncer", "error", err)
		}
	} else if err := filesys.Replace(p.markerPath, nil, true); err != nil {
		p.log.WarnContext(ctx, "cannot record the PAUSE: if this agent exits now, its next start will not resume PgBouncer",
			"error", err)
	}
}

// Hold reports whether the poolers may be paused and need a Resume.
func (p *Poolers) Hold() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held && !p.resuming
}

// MayBePaused is like Hold, but stays true until Resume has succeeded.
func (p *Poolers) MayBePaused() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.held
}

// Resume sends RESUME in the background, and retries until it succeeds or Pause is called.
func (p *Poolers) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.held || p.resuming {
		return
	}
	var ctx context.Context
	ctx, p.stop = context.WithCancel(p.ctx)
	p.resuming = true
	late := time.Duration(0)
	if p.pausePending {
		late = latePauseTimeout
	}
	p.running.Go(func() {
		var all sync.WaitGroup
		for t := range p.targets {
			all.Go(func() { p.resumeTarget(ctx, t, late) })
		}
		all.Wait()
		p.finishResume(ctx)
	})
}

func (p *Poolers) finishResume(ctx context.Context) {
	p.mu.Lock()
	resumed := ctx.Err() == nil // otherwise canceled, or paused again
	if resumed {
		p.held = false
		p.resuming = false
	}
	p.mu.Unlock()
	if resumed {
		p.saveMarker(ctx)
	}
}

const (
	// resumeTimeout bounds one RESUME attempt. retryDelay is the initial backoff.
	resumeTimeout = 2 * time.Second
	retryDelay    = 250 * time.Millisecond
	// maxRetryDelay caps the backoff, which keeps a rejected host from flooding PgBouncer's log.
	maxRetryDelay = 5 * time.Second
	// latePauseTimeout is how long an unanswered PAUSE may still take effect.
	latePauseTimeout = 3 * time.Second
)

// resumeTarget retries RESUME until it succeeds, and keeps repeating it for the duration late.
func (p *Poolers) resumeTarget(ctx context.Context, t target, late time.Duration) {
	failed := false
	wait := retryDelay
	var answered time.Time
	for ; ctx.Err() == nil; _ = clock.Sleep(ctx, wait) {
		try, cancel := context.WithTimeout(ctx, resumeTimeout)
		err := t.sendCommand(try, "RESUME")
		cancel()
		if err == nil || isNotPaused(err) {
			if answered.IsZero() {
				answered = clock.Now()
			}
			if clock.Since(answered) >= late {
				return
			}
			wait = retryDelay
			continue
		}
		if !failed && ctx.Err() == nil {
			p.log.WarnContext(ctx, "pgbouncer RESUME failed, clients may still wait; retrying",
				"console", ConsoleAddress(t.console),
				"database", t.database, "error", err)
		}
		if failed {
			wait = min(2*wait, maxRetryDelay)
		}
		failed = true
	}
}

// isNotPaused matches PgBouncer's message for a database that is not paused. PgBouncer has no error codes.
func isNotPaused(err error) bool {
	var pgErr *pgconn.PgError
	return errors.As(err, &pgErr) && strings.Contains(pgErr.Message, "not paused")
}

// Close cancels the retries of Resume. Paused poolers stay paused.
func (p *Poolers) Close() {
	p.mu.Lock()
	p.stop()
	p.resuming = false
	p.mu.Unlock()
	p.running.Wait()
}

// target is one database of one PgBouncer.
type target struct{ console, database string }

func (p *Poolers) targets(yield func(target) bool) {
	for _, console := range p.config.Consoles {
		for _, database := range p.config.Databases {
			if !yield(target{console, database}) {
				return
			}
		}
	}
}

// sendCommand sends a command on a separate connection, because PAUSE blocks until it completes.
func (t target) sendCommand(ctx context.Context, command string) error {
	_, err := Exec(ctx, t.console, command+` "`+strings.ReplaceAll(t.database, `"`, `""`)+`"`)
	return err
}

// Check verifies that this host can pause a PgBouncer. It changes nothing.
func (c Config) Check(ctx context.Context, console string) error {
	rows, err := Query(ctx, console, "SHOW DATABASES")
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, row := range rows {
		known[row["name"]] = true
	}
	for _, name := range c.Databases {
		if !known[name] {
			return fmt.Errorf("it has no database %q in its configuration", name)
		}
	}
	// stats_users can also run SHOW, but not PAUSE. Resuming a nonexistent database tests admin access harmlessly.
	_, err = Exec(ctx, console, `RESUME "no database of witnessd"`)
	if pgErr, is := errors.AsType[*pgconn.PgError](err); is && strings.Contains(pgErr.Message, "admin access") {
		return fmt.Errorf("this user is not in its admin_users: %w", err)
	}
	return nil
}
