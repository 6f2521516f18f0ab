//go:build linux

package checks

import (
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// Subscription is a row of pg_subscription. Its workers override the server's synchronous_commit with their own. Below
// on, they confirm rows that the mirror may lack, and the publisher never sends those again.
type Subscription struct {
	Name              string // quoted for SQL
	Database          string
	SynchronousCommit string
	Enabled           bool
	// Problem explains why the agent has not replaced the default, or is "".
	Problem string
}

// ListSubscriptions covers all databases: pg_subscription is a shared catalog.
func ListSubscriptions(ctx context.Context, ask sqlconn.QueryFunc) ([]Subscription, error) {
	rows, err := ask(ctx, `select quote_ident(s.subname), d.datname, s.subsynccommit, s.subenabled
		from pg_subscription s join pg_database d on d.oid = s.subdbid order by 2, 1`)
	var all []Subscription
	for _, row := range rows {
		all = append(all, Subscription{
			Name: row.Text(0), Database: row.Text(1), SynchronousCommit: row.Text(2), Enabled: row.Bool(3),
		})
	}
	return all, err
}

// HasDefault reports whether synchronous_commit is what CREATE SUBSCRIPTION sets. The catalog keeps the user's
// spelling, so any other value, even "false", was chosen.
func (s Subscription) HasDefault() bool { return s.SynchronousCommit == "off" }

// AlterSQL returns the statement that makes the subscription wait for the mirror. It must run in s.Database.
func (s Subscription) AlterSQL() string {
	return "ALTER SUBSCRIPTION " + s.Name + " SET (synchronous_commit = on)"
}

// SubscriptionWarnings names the enabled subscriptions that do not wait for the mirror. The code tells PostgreSQL's
// default from the user's choice.
func (ch *Checker) SubscriptionWarnings(subscriptions []Subscription) []engine.Warning {
	var all []engine.Warning
	for _, s := range subscriptions {
		if !s.Enabled || waitsForMirror(s.SynchronousCommit) {
			continue
		}
		kind := warning.CommitsNotSynchronous
		if s.HasDefault() {
			kind = warning.SubscriptionNotSynchronous
		}
		text := fmt.Sprintf("subscription %s in database %s has synchronous_commit = %s, so it confirms rows to its "+
			"publisher before the mirror has them, and a failover loses these rows permanently",
			s.Name, s.Database, s.SynchronousCommit)
		if s.Problem != "" {
			text += "; " + s.Problem
		}
		all = append(all, kind.Fill(engine.Warning{
			Text: text, Remedy: "make the subscription wait for the mirror",
			Command: ch.Location("", "").PsqlIn(s.Database, s.AlterSQL()), CommandHost: ch.HostName(),
		}))
	}
	return LimitWarnings(all, "subscriptions have synchronous_commit below on; see pg_subscription")
}
