package sqlservertest_test

import (
	"fmt"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

const localGroups = " FROM sys.availability_groups ag" +
	" JOIN sys.dm_hadr_availability_replica_states ars ON ars.group_id = ag.group_id AND ars.is_local = 1"

func startEdition(t *testing.T, edition string) *sqlservertest.Instance {
	t.Helper()
	o := fastOptions()
	if o.Edition = edition; edition == "Express" {
		o.EndpointRole = "WITNESS"
	}
	return sqlservertest.Start(t, o)
}

func replicaOf(i *sqlservertest.Instance, configOnly bool) tsql.Replica {
	return tsql.Replica{Server: i.Name(), EndpointURL: i.Endpoint(), ConfigurationOnly: configOnly}
}

func wantError(t *testing.T, i *sqlservertest.Instance, s tsql.Statement, number int32) {
	t.Helper()
	if _, err := i.DB(t, "master").ExecContext(t.Context(), s.Text); numberOf(err) != number {
		t.Fatalf("%s: got %v, want error %d", s.Text, err, number)
	}
}

func TestBasicGroupsShareInstancesAndFailOverSeparately(t *testing.T) {
	a, b, c := startEdition(t, "Standard"), startEdition(t, "Standard"), startEdition(t, "Express")
	for _, name := range []string{"one", "two"} {
		sqlservertest.GroupWith(t, sqlservertest.GroupOptions{Name: name, Databases: []string{name}, Lease: 3600}, a, b, c)
	}
	want(t, "basic", queryTexts(t, c.DB(t, "master"), "SELECT ag.basic_features"+localGroups), "true", "true")
	a.Exec(t, "CREATE DATABASE more")
	wantError(t, a, tsql.AddDatabase("one", "more"), 41199)

	b.Exec(t, tsql.ForceFailover("two").Text)
	sqlservertest.Eventually(t, "only one group has moved", func() (bool, string) {
		roles := fmt.Sprint(queryTexts(t, b.DB(t, "master"), "SELECT ars.role_desc"+localGroups))
		return roles == "[SECONDARY PRIMARY]", roles
	})

	a.Exec(t, tsql.CreateGroup(tsql.Group{
		Name: "three", Basic: true, Replicas: []tsql.Replica{replicaOf(a, false), replicaOf(c, false)},
	}).Text)
	wantError(t, c, tsql.JoinGroup("three"), 41199)
}

func TestGroupIsBuiltStepByStepAndDropped(t *testing.T) {
	a, b, c := startEdition(t, "Enterprise"), startEdition(t, "Enterprise"), startEdition(t, "Express")
	a.Exec(t, "CREATE DATABASE app")
	a.Exec(t, tsql.CreateGroup(tsql.Group{
		Name: "g", Contained: true, Replicas: []tsql.Replica{replicaOf(a, false), replicaOf(b, false)},
	}).Text)
	b.Exec(t, tsql.JoinGroup("g").Text, tsql.GrantCreateAnyDatabase("g").Text)
	a.Exec(t, tsql.AddReplica("g", replicaOf(c, true)).Text, tsql.AddDatabase("g", "app").Text,
		tsql.SetDBFailover("g").Text, tsql.SetSynchronous("g", b.Name()).Text)
	c.Exec(t, tsql.JoinGroup("g").Text)
	wantError(t, a, tsql.SetSynchronous("g", c.Name()), 47112)
	sqlservertest.Eventually(t, "app and the system databases are seeded", func() (bool, string) {
		var states []string
		for _, d := range b.Model().GroupDatabases() {
			states = append(states, d.Database+" "+d.State)
		}
		return fmt.Sprint(states) == "[g_master SYNCHRONIZED g_msdb SYNCHRONIZED app SYNCHRONIZED]", fmt.Sprint(states)
	})
	want(t, "contained", queryTexts(t, b.DB(t, "master"), "SELECT ag.is_contained"+localGroups), "true")
	wantError(t, b, tsql.JoinDatabase("other", "app"), 41169)
	for _, i := range []*sqlservertest.Instance{a, b, c} {
		i.Exec(t, tsql.DropGroup("g").Text)
		want(t, "groups after DROP", queryTexts(t, i.DB(t, "master"), "SELECT ag.name"+localGroups))
	}
}
