//go:build linux

package postgres

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// CREATE SUBSCRIPTION sets synchronous_commit = off, with which a failover loses rows permanently. A primary's agent
// therefore changes that value to on. The check has a poller of its own, because a round of warning checks can take
// many seconds, and the subscription is unprotected meanwhile.

const (
	// subscriptionsInterval is the time between checks, each of which is one small query.
	subscriptionsInterval = 250 * time.Millisecond
	// alterRetryDelay follows a failed change, which costs the server a connection and a line in its log.
	alterRetryDelay = 5 * time.Second
	// unknownLSN is a position that no mirror reaches.
	unknownLSN pgwal.LSN = math.MaxUint64
)

type subscriptionState struct {
	poller background.Poller[struct{}]
	latest atomic.Pointer[subscriptionCheck]

	// These are used only by the current check.
	failures map[checks.Subscription]string // of the latest attempts
	retryAt  time.Time
}

// subscriptionCheck is a primary's last successful check. Its warnings name the subscriptions that keep the default.
type subscriptionCheck struct {
	commitCheck
	// altered names those that were changed before alteredAt. A mirror without that WAL may lack rows that they had
	// confirmed until then.
	altered   []engine.Warning
	alteredAt pgwal.LSN
}

// subscriptionWarnings returns a primary's latest findings without blocking, and starts the next check if it is due.
func (e *Engine) subscriptionWarnings(ctx context.Context, r *postmaster.Run, state *engine.State) []engine.Warning {
	s := &e.subscriptions
	s.poller.Latest(ctx, background.Check[struct{}]{
		Subject: r.ID, Interval: subscriptionsInterval, Timeout: warningsTimeout, Start: e.checkStarter(r.Gone),
		Run: func(ctx context.Context) struct{} {
			// The result ages into a warning, and checkCommits reports why the catalog is unreadable.
			if err := e.checkSubscriptions(ctx, r); err != nil && ctx.Err() == nil {
				e.log.DebugContext(ctx, "could not check the subscriptions", slog.Any("error", err))
			}
			return struct{}{}
		},
	})
	last := s.latest.Load()
	if last == nil || last.run != r.ID {
		return []engine.Warning{commitsUnchecked()}
	}
	found := last.listWarnings(r.ID, clock.Now())
	if len(last.altered) == 0 || state.Commits != engine.CommitsHeld {
		return found
	}
	if pgwal.LSN(state.Mirror.Flushed.Offset) < last.alteredAt {
		return slices.Concat(found, last.altered)
	}
	s.latest.CompareAndSwap(last, &subscriptionCheck{commitCheck: last.commitCheck})
	return found
}

// checkSubscriptions changes the subscriptions that have the default, and stores the result. It includes disabled ones,
// which are then safe from their first row on.
func (e *Engine) checkSubscriptions(ctx context.Context, r *postmaster.Run) error {
	s := &e.subscriptions
	ask := e.warningConn.Bind(r)
	began := clock.Now()
	all, err := checks.ListSubscriptions(ctx, ask)
	if err != nil {
		return err
	}
	if began.After(s.retryAt) {
		s.failures = map[checks.Subscription]string{}
	}
	var left, altered []checks.Subscription
	for _, subscription := range all {
		if !subscription.HasDefault() {
			continue
		}
		subscription.Problem = e.alterSubscription(ctx, r, subscription)
		if subscription.Problem != "" {
			left = append(left, subscription)
			continue
		}
		subscription.Problem = "the agent has changed that, but the mirror does not have the change yet"
		altered = append(altered, subscription)
	}
	next := &subscriptionCheck{commitCheck: commitCheck{r.ID, began, e.checker.SubscriptionWarnings(left)}}
	if last := s.latest.Load(); last != nil && last.run == r.ID {
		next.altered = last.altered
		next.alteredAt = last.alteredAt
	}
	if len(altered) > 0 {
		next.altered = slices.Concat(next.altered, e.checker.SubscriptionWarnings(altered))
		next.alteredAt = unknownLSN
	}
	if next.alteredAt == unknownLSN {
		next.alteredAt, err = readFlushLSN(ctx, ask)
	}
	s.latest.Store(next)
	return err
}

// alterSubscription returns why a subscription keeps its default, or "". The change does not wait for the mirror,
// because the workers could not see it meanwhile.
func (e *Engine) alterSubscription(ctx context.Context, r *postmaster.Run, subscription checks.Subscription) string {
	s := &e.subscriptions
	if !r.Governed() {
		return "the agent does not control this server yet"
	}
	if failure := s.failures[subscription]; failure != "" {
		return failure
	}
	if _, err := e.inst.QueryIn(ctx, r, subscription.Database, subscription.AlterSQL()); err != nil {
		cause := engine.OneLine(err.Error())
		if sqlconn.HasCode(err, sqlconn.CodeLockTimeout) {
			cause = "another session holds a lock on the subscription (see pg_locks); the agent keeps trying"
		}
		s.failures[subscription] = "the agent could not change that: " + cause
		s.retryAt = clock.Now().Add(alterRetryDelay)
		return s.failures[subscription]
	}
	e.log.InfoContext(ctx, "set synchronous_commit = on for a subscription, so that a failover loses none of its rows",
		slog.String("subscription", subscription.Name), slog.String("database", subscription.Database))
	return ""
}

func readFlushLSN(ctx context.Context, ask sqlconn.QueryFunc) (pgwal.LSN, error) {
	rows, err := ask(ctx, "select pg_current_wal_flush_lsn()")
	if err != nil {
		return unknownLSN, fmt.Errorf("read the WAL position: %w", err)
	}
	return pgwal.ParseLSN(rows[0].Text(0))
}
