package sqlservertest

import (
	"fmt"
	"strings"
	"testing"
)

// GroupOptions describe an availability group for GroupWith.
type GroupOptions struct {
	Name      string
	Databases []string
	// Lease is WRITE_LEASE_VALIDITY in seconds; 0 for a group without a write lease. Nothing renews it.
	Lease int
}

// Group is GroupWith for a group without a write lease.
func Group(t testing.TB, name string, databases []string, replicas ...*Instance) {
	t.Helper()
	GroupWith(t, GroupOptions{Name: name, Databases: databases}, replicas...)
}

// GroupWith creates databases on the first instance, with a table t (v nvarchar) in each, and an availability
// group of them with CLUSTER_TYPE = EXTERNAL over all instances; the first is primary. An instance whose endpoint
// has the role WITNESS becomes the configuration-only replica. It returns when every replica is connected and has
// the primary's configuration, and every database is SYNCHRONIZED on every data replica.
func GroupWith(t testing.TB, o GroupOptions, replicas ...*Instance) {
	t.Helper()
	primary := replicas[0]
	configOnly := func(r *Instance) bool { return strings.EqualFold(r.currentRun().options.EndpointRole, "WITNESS") }
	var on []string
	for _, r := range replicas {
		mode := "SYNCHRONOUS_COMMIT, FAILOVER_MODE = EXTERNAL, SEEDING_MODE = AUTOMATIC"
		if configOnly(r) {
			mode = "CONFIGURATION_ONLY"
		}
		on = append(on,
			fmt.Sprintf("N'%s' WITH (ENDPOINT_URL = N'%s', AVAILABILITY_MODE = %s)", r.Name(), r.Endpoint(), mode))
	}
	for _, database := range o.Databases {
		primary.Exec(t, "CREATE DATABASE ["+database+"]", "CREATE TABLE ["+database+"].dbo.t (v nvarchar(200))")
	}
	with := "CLUSTER_TYPE = EXTERNAL, DB_FAILOVER = ON"
	if o.Lease > 0 {
		with += fmt.Sprintf(", WRITE_LEASE_VALIDITY = %d", o.Lease)
	}
	primary.Exec(t, fmt.Sprintf("CREATE AVAILABILITY GROUP [%s] WITH (%s) FOR DATABASE [%s] REPLICA ON %s",
		o.Name, with, strings.Join(o.Databases, "], ["), strings.Join(on, ", ")))
	for _, r := range replicas[1:] {
		r.Exec(t, fmt.Sprintf("ALTER AVAILABILITY GROUP [%s] JOIN WITH (CLUSTER_TYPE = EXTERNAL)", o.Name))
		if !configOnly(r) {
			r.Exec(t, fmt.Sprintf("ALTER AVAILABILITY GROUP [%s] GRANT CREATE ANY DATABASE", o.Name))
		}
	}
	Eventually(t, o.Name+" is SYNCHRONIZED", func() (bool, string) { return groupSettled(o.Name, replicas) })
}

// groupSettled reports whether a group has nothing left to copy or to agree on, and otherwise what is left.
func groupSettled(name string, replicas []*Instance) (bool, string) {
	primary := replicas[0].Model()
	for _, d := range primary.GroupDatabases() {
		if d.Group == name && d.State != "SYNCHRONIZED" {
			return false, d.Database + " is " + d.State
		}
	}
	sequences := map[int64]bool{}
	for _, r := range replicas {
		for _, g := range r.Model().Groups() {
			if g.Name != name {
				continue
			}
			if g.Local.Connected != "CONNECTED" || !g.Configuring.IsZero() {
				return false, fmt.Sprintf("%s has %+v", r.Name(), g)
			}
			sequences[g.Sequence] = true
		}
	}
	return len(sequences) == 1, fmt.Sprint("sequence numbers ", sequences)
}
