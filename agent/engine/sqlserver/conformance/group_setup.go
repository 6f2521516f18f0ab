package conformance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

const (
	leaseSeconds = 20
	writeLease   = leaseSeconds * time.Second
	renewSeconds = 2

	connected = "CONNECTED"

	// errorCountForbidden refuses a required count above 0 in a group with a configuration-only replica. The engine then
	// leaves the count at 0 and relies on sequence numbers, which groups/stale-secondary checks.
	errorCountForbidden = 47108
)

func (r *run) createGroups() []step {
	r.groups = numberedNames("ag", 2)
	if r.fixture == containedGroups {
		r.groups = []string{containedGroup}
	}
	r.databases = numberedNames("db", len(r.groups))
	r.printProgress("creating and seeding %d availability groups", len(r.groups))
	steps := append(r.createDatabases(), r.renewOn(r.a))
	for i, name := range r.groups {
		group := tsql.Group{
			Name: name, Databases: r.databases[i : i+1], Contained: r.fixture == containedGroups,
			Basic: r.a.engineEdition == tsql.EditionStandard || r.b.engineEdition == tsql.EditionStandard,
		}
		if r.fixture == leasedGroups {
			group.LeaseSeconds = leaseSeconds
		}
		for _, s := range r.servers {
			group.Replicas = append(group.Replicas,
				tsql.Replica{Server: s.name, EndpointURL: s.endpointURL(), ConfigurationOnly: s == r.c})
		}
		steps = append(steps, r.a.admin(tsql.BackupDatabase(r.databases[i], tsql.NullDevice), tsql.CreateGroup(group)),
			r.c.admin(tsql.JoinGroup(name)), r.b.admin(tsql.JoinGroup(name), tsql.GrantCreateAnyDatabase(name)))
	}
	return append(steps, r.groupsSynchronized(r.a))
}

func (r *run) resetGroups() []step {
	failBack := func(ctx context.Context) error {
		if r.hasRole(r.a, sqlserver.GroupRolePrimary)(ctx) == nil {
			return nil
		}
		return r.do(ctx, r.renewOn(r.b), r.groupsSynchronized(r.b), r.takeOffline(r.b), r.failOverTo(r.a),
			r.joinAsSecondary(r.b))
	}
	return []step{failBack, r.renewOn(r.a), r.groupsSynchronized(r.a), r.requireSecondaries(r.a, 0)}
}

// renewLeases is called in the background for the whole run.
func (r *run) renewLeases(ctx context.Context) {
	r.renewing.Lock()
	defer r.renewing.Unlock()
	if renew := r.renewer.Load(); renew != nil {
		withTimeout(r.seconds(leaseSeconds), *renew)(ctx) //nolint:errcheck // a lease that lapses fails the check's writes
	}
}

// renewOn has the write leases, if the groups have any, renewed on s from now on.
func (r *run) renewOn(s *server) step {
	return func(context.Context) error {
		if r.fixture == leasedGroups {
			r.renewer.Store(new(r.setLeases(s)))
		}
		return nil
	}
}

// stopRenewing also waits for a renewal that is under way.
func (r *run) stopRenewing(context.Context) error {
	r.renewing.Lock()
	defer r.renewing.Unlock()
	r.renewer.Store(nil)
	return nil
}

// setLeases renews the write leases on s once.
func (r *run) setLeases(s *server) step {
	groups := r.groups
	return func(ctx context.Context) error {
		for _, group := range groups {
			// Not through Exec, whose single connection a check's statement may be occupying.
			err := s.admin(tsql.Statement{Text: sqlserver.GroupLease(group, writeLease).Text()})(ctx)
			if err != nil && sqlserver.ClassOf(err) != sqlserver.ClassDone {
				return err
			}
		}
		return nil
	}
}

// readGroup returns a group as s shows it.
func (s *server) readGroup(ctx context.Context, name string) (sqlserver.GroupRow, error) {
	group, found, err := s.client().Group(ctx, name)
	if err == nil && !found {
		err = fmt.Errorf("%s does not show the group %s", s.name, name)
	}
	return group, err
}

// hasRole fails unless s has the role in every group right now.
func (r *run) hasRole(s *server, role string) step {
	return func(ctx context.Context) error {
		for _, name := range r.groups {
			group, err := s.readGroup(ctx, name)
			if err != nil {
				return err
			}
			if group.Role != role {
				return fmt.Errorf("%s is %s in %s", s.name, group.Role, name)
			}
		}
		return nil
	}
}

// changeRole sends a statement for each group in which s lacks the role, until it has the role in all.
func (r *run) changeRole(s *server, role string, statement func(group string) sqlserver.Statement) step {
	return func(ctx context.Context) error {
		for _, name := range r.groups {
			accepted := false
			err := r.retry(ctx, fmt.Sprintf("make %s %s", s.name, role), func(ctx context.Context) error {
				group, err := s.readGroup(ctx, name)
				if err != nil || group.Role == role {
					return err
				}
				if !accepted {
					if err := s.exec(statement(name))(ctx); err != nil {
						return err
					}
					accepted = true
					if group, err = s.readGroup(ctx, name); err != nil || group.Role == role {
						return err
					}
				}
				return fmt.Errorf("it is %s in %s", group.Role, name)
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func (r *run) takeOffline(s *server) step {
	return r.changeRole(s, sqlserver.GroupRoleResolving, sqlserver.GroupOffline)
}

// joinAsSecondary makes a RESOLVING replica a secondary. After a restart SQL Server can keep refusing that with error
// 41104; operators report that restarting both endpoints ends it.
func (r *run) joinAsSecondary(s *server) step {
	const waitSeconds, errorStuck = 30, 41104
	join := r.changeRole(s, sqlserver.GroupRoleSecondary, sqlserver.GroupSecondary)
	return func(ctx context.Context) error {
		err := withTimeout(r.seconds(waitSeconds), join)(ctx)
		if err == nil {
			return nil
		}
		if sqlserver.NumberOf(err) == errorStuck {
			r.addFinding("ROLE = SECONDARY on %s got error %d for %d s, so OFFLINE was sent and the endpoints were restarted",
				s.name, errorStuck, waitSeconds)
			for _, group := range r.groups {
				if _, err := describeOutcome(s.exec(sqlserver.GroupOffline(group))(ctx)); err != nil {
					return err
				}
			}
			other := r.partnerOf(s)
			if err := r.do(ctx, s.stopEndpoint, other.stopEndpoint, other.startEndpoint, s.startEndpoint); err != nil {
				return err
			}
		}
		return join(ctx)
	}
}

func (r *run) failOverTo(s *server) step {
	return r.all(r.makePrimary(s), r.reconnectSecondary(s, r.c))
}

// makePrimary renews the write lease first, as Microsoft's Pacemaker agent does.
func (r *run) makePrimary(s *server) step {
	return r.all(r.renewOn(s), func(ctx context.Context) error {
		if r.fixture != leasedGroups {
			return nil
		}
		return r.await("renew the write lease", r.setLeases(s))(ctx)
	}, r.changeRole(s, sqlserver.GroupRolePrimary, sqlserver.GroupFailover))
}

// requireSecondaries sets REQUIRED_SYNCHRONIZED_SECONDARIES_TO_COMMIT and reads it back, unless the server forbids it.
func (r *run) requireSecondaries(primary *server, secondaries int) step {
	return r.await(fmt.Sprintf("require %d secondaries", secondaries), func(ctx context.Context) error {
		for _, name := range r.groups {
			switch err := primary.exec(sqlserver.GroupRequire(name, secondaries))(ctx); {
			case secondaries > 0 && sqlserver.NumberOf(err) == errorCountForbidden:
				return nil
			case err != nil:
				return err
			}
			group, err := primary.readGroup(ctx, name)
			if err != nil {
				return err
			}
			if int(group.Required) != secondaries {
				return fmt.Errorf("%s requires %d", name, group.Required)
			}
		}
		return nil
	})
}

// needsSecondary fails if a primary acknowledges a write without its secondary, unless the server forbids requiring
// one. whileRequired runs first, and only if a secondary is required.
func (r *run) needsSecondary(primary *server, whileRequired ...step) step {
	return func(ctx context.Context) error {
		group, err := primary.readGroup(ctx, r.groups[0])
		if err != nil {
			return err
		}
		if group.Required > 0 {
			return r.do(ctx, r.all(whileRequired...), r.refusesWrites(primary, "without the required secondary"))
		}
		err = primary.exec(sqlserver.GroupRequire(r.groups[0], 1))(ctx)
		if sqlserver.NumberOf(err) != errorCountForbidden {
			return errors.Join(fmt.Errorf("%s requires no secondary", primary.name), err)
		}
		r.addFinding("the server forbids requiring the secondary, so the primary commits alone")
		return nil
	}
}

// readReplica returns the row of s in a group, as primary shows it.
func readReplica(ctx context.Context, primary, s *server, group string) (sqlserver.ReplicaRow, error) {
	replicas, err := primary.client().Replicas(ctx, group)
	if err != nil {
		return sqlserver.ReplicaRow{}, err
	}
	i := slices.IndexFunc(replicas, func(row sqlserver.ReplicaRow) bool {
		return sqlserver.SamePartnerAddress(row.Endpoint, s.endpointURL())
	})
	if i < 0 {
		return sqlserver.ReplicaRow{}, fmt.Errorf("%s does not show the replica %s in %s", primary.name, s.name, group)
	}
	return replicas[i], nil
}

// connectionIs fails unless primary shows s as connected, or as not connected, in every group right now.
func (r *run) connectionIs(primary, s *server, want bool) step {
	return func(ctx context.Context) error {
		for _, group := range r.groups {
			row, err := readReplica(ctx, primary, s, group)
			if err != nil {
				return err
			}
			if (row.Connected == connected) != want {
				return fmt.Errorf("%s is %s in %s", s.name, row.Connected, group)
			}
		}
		return nil
	}
}

// disconnectSecondary stops the secondary's endpoint and waits until the primary has noticed.
func (r *run) disconnectSecondary(secondary *server) step {
	return r.all(secondary.stopEndpoint,
		r.await("wait for the loss of "+secondary.name, r.connectionIs(r.partnerOf(secondary), secondary, false)))
}

// groupsSynchronized waits until the secondary is SYNCHRONIZED and the configuration-only replica is connected.
func (r *run) groupsSynchronized(primary *server) step {
	secondary := r.partnerOf(primary)
	databases := r.await("wait for "+secondary.name+" to be SYNCHRONIZED", func(ctx context.Context) error {
		for i, group := range r.groups {
			own, err := secondary.readGroup(ctx, group)
			if err != nil {
				return err
			}
			for _, s := range []*server{primary, secondary} {
				rows, err := s.client().GroupDatabases(ctx, group)
				if err != nil {
					return err
				}
				rows = slices.DeleteFunc(rows, func(row sqlserver.GroupDatabaseRow) bool { return row.ReplicaID != own.ReplicaID })
				if err := requireSynchronized(rows, r.databases[i]); err != nil {
					return fmt.Errorf("on %s: %w", s.name, err)
				}
			}
		}
		return nil
	})
	return r.all(r.reconnectSecondary(primary, r.c), databases)
}

// reconnectSecondary waits until the replica s is connected to the primary. If that takes long it resets the replica's
// role, as Microsoft's Pacemaker agent does after every failover.
func (r *run) reconnectSecondary(primary, s *server) step {
	const waitSeconds = 10
	return func(ctx context.Context) error {
		if r.hasRole(s, sqlserver.GroupRoleResolving)(ctx) != nil {
			if r.holdsWithin(ctx, waitSeconds, r.connectionIs(primary, s, true)) {
				return nil
			}
			if err := r.takeOffline(s)(ctx); err != nil {
				return err
			}
		}
		return r.do(ctx, r.joinAsSecondary(s), r.await("wait for "+s.name+" to connect", r.connectionIs(primary, s, true)))
	}
}

// requireSynchronized fails unless the rows include the database and all are SYNCHRONIZED.
func requireSynchronized(rows []sqlserver.GroupDatabaseRow, database string) error {
	for _, row := range rows {
		if row.State != sqlserver.StateSynchronized {
			return fmt.Errorf("%s is %s", row.Database, row.State)
		}
	}
	if !slices.ContainsFunc(rows, func(row sqlserver.GroupDatabaseRow) bool { return row.Database == database }) {
		return fmt.Errorf("%s is not seeded yet", database)
	}
	return nil
}

// localCopy returns the first group's database as s shows its own copy.
func (r *run) localCopy(ctx context.Context, s *server) (sqlserver.GroupDatabaseRow, error) {
	rows, err := s.client().GroupDatabases(ctx, r.groups[0])
	for _, row := range rows {
		if row.Local && row.Database == r.databases[0] {
			return row, err
		}
	}
	if err == nil {
		err = fmt.Errorf("%s does not show its copy of %s", s.name, r.databases[0])
	}
	return sqlserver.GroupDatabaseRow{}, err
}
