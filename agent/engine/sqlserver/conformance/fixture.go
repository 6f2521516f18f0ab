package conformance

import (
	"context"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// fixture is the layout that a check starts from, with server a as a synchronized primary. Consecutive checks share it,
// because seeding takes a real server many seconds.
type fixture int

const (
	noFixture fixture = iota
	mirroredDatabases
	plainGroups     // two groups with one database each, as Standard edition requires, and no write lease
	leasedGroups    // the same with write leases
	bestGroups      // leasedGroups if the version has write leases, else plainGroups
	containedGroups // one contained group
)

// setUp provides a fixture, from the previous check's if it can.
func (r *run) setUp(ctx context.Context, f fixture) error {
	if f == bestGroups {
		f = plainGroups
		if r.lacksFixture(leasedGroups) == "" {
			f = leasedGroups
		}
	}
	if f == r.fixture {
		reset := r.resetGroups
		if f == mirroredDatabases {
			reset = r.resetMirroring
		}
		err := r.do(ctx, reset()...)
		if err == nil || ctx.Err() != nil {
			return err
		}
		r.printProgress("starting afresh, because %s did not become the primary again: %v", r.a.name, err)
	}
	err := r.cleanUp(ctx, false)
	r.renewer.Store(nil)
	if err != nil {
		return err
	}
	r.fixture = f
	r.ledger.reset()
	create := r.createGroups
	if f == mirroredDatabases {
		create = r.createMirroring
	}
	steps := create()
	// If an instance cannot be reached for the cleanup, the instructions are made from this inventory.
	for _, s := range r.servers {
		steps = append(steps, s.takeInventory)
	}
	return r.do(ctx, steps...)
}

// createDatabases creates r.databases on the first server.
func (r *run) createDatabases() (steps []step) {
	for _, database := range r.databases {
		steps = append(steps,
			r.a.admin(tsql.CreateDatabase(database), tsql.SetRecoveryFull(database), tsql.CreateTable(database, table)),
			r.a.admin(tsql.CreateProbe(database, "")...))
	}
	return steps
}
