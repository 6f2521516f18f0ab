package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

const (
	editionStandard = "Standard"
	editionExpress  = "Express"

	// writeLeaseSeconds is WRITE_LEASE_VALIDITY during setup, and the agents' write_lease.
	writeLeaseSeconds = 10
	// sessionTimeoutSeconds is the least that SQL Server allows.
	sessionTimeoutSeconds = 5
)

// listGroups returns the pair's availability groups, without their replicas. Standard edition needs one for each
// database.
func (k *sqlserverKit) listGroups() []tsql.Group {
	if k.h.Made.Edition != editionStandard {
		return []tsql.Group{{Name: "pool", Databases: fakeDatabases, LeaseSeconds: writeLeaseSeconds}}
	}
	var groups []tsql.Group
	for _, name := range fakeDatabases {
		groups = append(groups,
			tsql.Group{Name: "pool_" + name, Databases: []string{name}, Basic: true, LeaseSeconds: writeLeaseSeconds})
	}
	return groups
}

// groupSection returns the part of the agent's sqlserver section that is about availability groups.
func (k *sqlserverKit) groupSection() string {
	var names []string
	for _, g := range k.listGroups() {
		names = append(names, g.Name)
	}
	text := "      group: " + names[0] + "\n"
	if len(names) > 1 {
		text = "      groups: [" + strings.Join(names, ", ") + "]\n"
	}
	text += fmt.Sprintf("      write_lease: %ds\n", writeLeaseSeconds)
	if k.configOnly != nil {
		// No agent runs there that could report its self-signed certificate.
		text += "      configuration_replica: " + k.configOnly.listenAddress() + "\n" +
			"      configuration_replica_tls: {trust_server_certificate: true}\n"
	}
	return text
}

// groupWith creates the groups over this instance, the mirror's and a new configuration-only replica.
func (k *sqlserverKit) groupWith(ctx context.Context, m *sqlserverKit) error {
	third, err := k.newConfigOnly()
	if err == nil {
		err = third.start(ctx)
	}
	if err != nil {
		return fmt.Errorf("start the configuration-only replica beside %s: %w", k.h.Name, err)
	}
	for _, one := range []*sqlserverKit{k, m} {
		one.configOnly = third
		if err := one.h.Configure(one.h.Name); err != nil {
			return err
		}
	}
	for _, g := range k.listGroups() {
		if err := k.createGroup(ctx, g, m); err != nil {
			return err
		}
	}
	return nil
}

// newConfigOnly creates the host of a configuration-only replica. It has no agent.
func (k *sqlserverKit) newConfigOnly() (*sqlserverKit, error) {
	f := k.h.fleet
	f.adding.Lock()
	defer f.adding.Unlock()
	name := strings.TrimSuffix(k.h.Name, "-a") + "-c"
	h := &Host{Name: name, dir: filepath.Join(f.dir, name), fleet: f, Made: Setup{Edition: editionExpress}}
	if err := os.MkdirAll(h.dir, 0o755); err != nil {
		return nil, err
	}
	if err := h.assignAddresses(); err != nil {
		return nil, err
	}
	return newSQLServerKit(k.engine, h)
}

// createGroup creates a group here and joins the other replicas. It renews the write lease after every step, because
// the lease runs from CREATE on and no agent renews it yet.
func (k *sqlserverKit) createGroup(ctx context.Context, g tsql.Group, m *sqlserverKit) error {
	type step struct {
		on   *sqlserverKit
		text string
	}
	alter := "ALTER AVAILABILITY GROUP " + tsql.Name(g.Name)
	var timeouts []step
	for _, r := range []*sqlserverKit{k, m, k.configOnly} {
		g.Replicas = append(g.Replicas,
			tsql.Replica{Server: r.h.Name, EndpointURL: "TCP://" + r.endpoint, ConfigurationOnly: r == k.configOnly})
		timeouts = append(timeouts, step{k, fmt.Sprintf("%s MODIFY REPLICA ON %s WITH (SESSION_TIMEOUT = %d)",
			alter, tsql.Literal(r.h.Name), sessionTimeoutSeconds)})
	}
	for _, s := range append([]step{
		{k, tsql.CreateGroup(g).Text},
		{m, tsql.JoinGroup(g.Name).Text},
		{m, tsql.GrantCreateAnyDatabase(g.Name).Text},
		{k.configOnly, tsql.JoinGroup(g.Name).Text},
	}, timeouts...) {
		if err := s.on.exec(ctx, s.text); err != nil {
			return err
		}
		if err := k.exec(ctx, fmt.Sprintf("%s SET (WRITE_LEASE_VALIDITY = %d)", alter, g.LeaseSeconds)); err != nil {
			return err
		}
	}
	return nil
}
