//go:build linux

package copycheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

const (
	// confirmDelay is the time between the two sightings of damage.
	confirmDelay = 200 * time.Millisecond
	// A finished check is repeated after idleFactor times its duration, but at most once in recheckInterval. If files were
	// created or removed, or the copy has failed, it is repeated after busyFactor times its duration.
	recheckInterval = time.Minute
	idleFactor      = 1000
	busyFactor      = 30
)

// Result is what is known about a copy. The zero value claims nothing.
type Result struct {
	// Passed is true if every database that admits the agent was read in this run of the server, and none is damaged.
	Passed bool
	Damage error
	// Denied names files that the server may not use. That is no damage, because an operator can fix it without a clone.
	Denied error
	// Obstacle is why a database was not read, or not compared with the primary's. With Passed, it is a refusal that
	// waiting would not end, or damage that the primary has too.
	Obstacle error
}

func (r Result) isConcluded() bool { return r.Passed || r.Damage != nil || r.Denied != nil }

// Checker checks one run of a standby's server. It is not safe for concurrent use.
type Checker struct {
	Inst *instance.Instance
	Run  *postmaster.Run

	last   Result
	read   map[string]bool // the databases that an unfinished first check has read
	denied error           // the first file of this check that the server's user could not use
	stamp  string          // of the directories, when the last check began
	ended  time.Time
	// took is the shorter duration of the last two checks. One that has waited for a busy CPU must not delay the next.
	took, lastTook time.Duration

	uncompared    *Inventory     // is kept until the primary has answered all questions about it
	primary       string         // its address; "" while the standby is not connected
	session       *pgconn.PgConn // on the primary; nil between checks
	isStatusSound bool           // the status of transactions, which all databases share, was compared with the primary's
}

// AssumePassed takes over the result that an earlier agent process had for this run.
func (c *Checker) AssumePassed() { c.last = Result{Passed: true} }

// Check returns the copy's condition. It queries the server only when that is due. before may be nil.
func (c *Checker) Check(ctx context.Context, before *Inventory) Result {
	if damage := cmp.Or(RecordedLoss(c.Inst), FindFileDamage(c.Inst)); damage != nil {
		return Result{Damage: damage}
	}
	began := clock.Now()
	stamp := stampDirs(c.Inst)
	isConcluded := c.last.isConcluded()
	pause := max(recheckInterval, idleFactor*c.took)
	if stamp != c.stamp || !c.last.Passed {
		pause = busyFactor * c.took
	}
	switch {
	case isConcluded && c.ended.IsZero(): // The result was taken over.
		c.stamp = stamp
		c.ended = began
		return c.last
	case isConcluded && began.Sub(c.ended) < pause:
		return c.last
	case isConcluded, c.read == nil:
		c.read = map[string]bool{}
	}
	c.uncompared = cmp.Or(before, c.uncompared)
	result := c.readAll(ctx, before)
	if result.Passed {
		if denied, err := findDenied(ctx, c.Inst); denied != nil || err != nil {
			result = Result{Denied: denied, Obstacle: err}
		}
	}
	if result.Passed && result.Obstacle == nil {
		c.uncompared = nil
	}
	c.stamp = stamp
	c.ended = clock.Now()
	c.took, c.lastTook = min(c.ended.Sub(began), c.lastTook), c.ended.Sub(began)
	if result.isConcluded() || !isConcluded { // An obstacle takes no conclusion back.
		c.last = result
	}
	return c.last
}

// readAll reads the databases that are not read yet.
func (c *Checker) readAll(ctx context.Context, before *Inventory) Result {
	defer c.closePrimary(ctx)
	names, err := c.listDatabases(ctx)
	if SuggestsDamage(err) && clock.Sleep(ctx, confirmDelay) == nil {
		if names, err = c.listDatabases(ctx); SuggestsDamage(err) {
			return Result{Damage: err}
		}
	}
	if err != nil || len(names) == 0 {
		return Result{Obstacle: cmp.Or(err, errors.New("the server is not a standby"))}
	}
	result := Result{Passed: true}
	c.denied = nil
	for _, name := range names {
		if c.read[name] {
			continue
		}
		isDamage, err := c.checkDatabase(ctx, name, before)
		switch {
		case err == nil:
			c.read[name] = true
		case isDamage:
			return Result{Damage: err}
		case isRefusal(err), errors.Is(err, errRefused), errors.Is(err, errSameOnPrimary):
			result.Obstacle = cmp.Or(result.Obstacle, err)
		default:
			result = Result{Obstacle: err}
		}
	}
	if c.denied != nil {
		return Result{Denied: c.denied}
	}
	return result
}

// checkDatabase reads a database, and once more if that has suggested damage and the database still exists.
func (c *Checker) checkDatabase(ctx context.Context, name string, before *Inventory) (isDamage bool, err error) {
	isSuspect := func(err error) bool {
		return errors.Is(err, ErrLostFile) || SuggestsDamage(err) || sqlconn.HasCode(err, sqlconn.CodeNoDatabase)
	}
	err = c.readDatabase(ctx, name, before)
	if isSuspect(err) && clock.Sleep(ctx, confirmDelay) == nil {
		err = c.readDatabase(ctx, name, before)
		if isSuspect(err) {
			names, errList := c.listDatabases(ctx)
			if !slices.Contains(names, name) {
				return false, errList
			}
			isDamage = errors.Is(err, ErrLostFile) || !c.failsOnPrimary(ctx, name, err)
			if !isDamage {
				err = fmt.Errorf("%w; %w", err, errSameOnPrimary)
			}
		}
	}
	if err != nil && !errors.Is(err, ErrLostFile) {
		err = fmt.Errorf("check database %s: %w", name, err)
	}
	return isDamage, err
}

// isRefusal reports whether the server's configuration keeps the agent out of a database, as pg_hba.conf can.
func isRefusal(err error) bool {
	if reported, ok := errors.AsType[*pgconn.PgError](err); ok {
		return !isTransient(reported.Code) && !SuggestsDamage(err) && !errors.Is(err, sqlconn.ErrRefused)
	}
	_, isLogin := errors.AsType[*pgconn.ConnectError](err)
	return isLogin && !sqlconn.Unreachable(err) && sqlconn.ServerAnswered(err)
}
