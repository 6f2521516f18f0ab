package sqlservertest

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

var groupForms = []form{
	commandForm("ALTER DATABASE <name> SET HADR <word>", func(ctx context.Context, s *session, words []string) error {
		return s.model().AlterHadr(ctx, words[0], model.GroupVerb("HADR "+words[1]))
	}),
	commandForm("ALTER DATABASE <name> SET HADR AVAILABILITY GROUP = <name>",
		func(_ context.Context, s *session, words []string) error {
			return s.model().JoinDatabase(words[0], words[1])
		}),
	commandForm("EXEC sp_set_session_context @key = N'external_cluster', @value = N'yes'",
		func(_ context.Context, s *session, _ []string) error {
			s.externalCluster = true
			return nil
		}),
	commandForm("CREATE AVAILABILITY GROUP <name> WITH (<rest>) FOR DATABASE <rest> REPLICA ON <rest>", createGroup),
	commandForm("CREATE AVAILABILITY GROUP <name> WITH (<rest>) FOR REPLICA ON <rest>",
		func(ctx context.Context, s *session, words []string) error {
			return createGroup(ctx, s, []string{words[0], words[1], "", words[2]})
		}),
	commandForm("DROP AVAILABILITY GROUP <name>", func(_ context.Context, s *session, words []string) error {
		return s.model().DropGroup(words[0])
	}),
	commandForm("ALTER AVAILABILITY GROUP <name> SET (<word> = <word>)", alterGroup),
	commandForm("ALTER AVAILABILITY GROUP <name> <word> WITH (CLUSTER_TYPE = <word>)", alterGroup),
	commandForm("ALTER AVAILABILITY GROUP <name> <word>", alterGroup),
	commandForm("ALTER AVAILABILITY GROUP <name> <word> CREATE ANY DATABASE", alterGroup),
	commandForm("ALTER AVAILABILITY GROUP <name> <word> DATABASE <name>",
		func(ctx context.Context, s *session, words []string) error {
			return alterGroup(ctx, s, []string{words[0], words[1] + " DATABASE", words[2]})
		}),
	commandForm("ALTER AVAILABILITY GROUP <name> MODIFY REPLICA ON <value> WITH (<word> = <word>)",
		func(ctx context.Context, s *session, words []string) error {
			return alterGroup(ctx, s, []string{words[0], words[2], words[3] + " " + words[1]})
		}),
	commandForm("ALTER AVAILABILITY GROUP <name> ADD REPLICA ON <rest>", addReplica),
}

// alterGroup takes the group, the verb, and its argument if it has one.
func alterGroup(ctx context.Context, s *session, words []string) error {
	words = append(words, "")
	return s.model().AlterGroup(ctx, words[0], model.GroupVerb(words[1]), words[2], s.externalCluster)
}

// groupOptions parses a list of options. One without a value, such as BASIC, is present with an empty value.
func groupOptions(list string) map[string]string {
	all := map[string]string{}
	for _, o := range regexp.MustCompile(`(\w+)(?:\s*=\s*(`+text+`|\w+))?`).FindAllStringSubmatch(list, -1) {
		all[o[1]] = stripQuotes(o[2])
	}
	return all
}

// createGroup takes the group, its options, its databases and its replicas.
func createGroup(ctx context.Context, s *session, words []string) error {
	var invalid error
	number := func(options map[string]string, option string) int {
		n, err := strconv.Atoi(cmp.Or(options[option], "0"))
		if err != nil {
			invalid = sqlError(errorSyntax, 15, "Incorrect syntax near '%s'.", options[option])
		}
		return n
	}
	group := groupOptions(words[1])
	spec := model.GroupSpec{
		Name: words[0], ClusterType: group["CLUSTER_TYPE"], DBFailover: group["DB_FAILOVER"] == "ON",
		Lease: number(group, string(model.GroupLease)), ZeroLease: group[string(model.GroupLease)] == "0",
		Required: number(group, string(model.GroupRequired)),
	}
	_, spec.Basic = group["BASIC"]
	_, spec.Contained = group["CONTAINED"]
	if strings.HasPrefix(words[2], "[") || strings.Contains(words[2], ",") {
		for _, database := range regexp.MustCompile(name).FindAllString(words[2], -1) {
			spec.Databases = append(spec.Databases, stripQuotes(database))
		}
	} else if words[2] != "" {
		spec.Databases = []string{words[2]} // a single name arrives without its brackets
	}
	var err error
	if spec.Replicas, err = parseReplicas(words[3]); err != nil {
		return err
	}
	if invalid != nil {
		return invalid
	}
	return s.model().CreateGroup(ctx, spec)
}

// parseReplicas parses what follows REPLICA ON.
func parseReplicas(list string) ([]model.ReplicaSpec, error) {
	var all []model.ReplicaSpec
	clause := regexp.MustCompile(`(` + text + `)\s+WITH\s*\(((?:[^()]|\([^()]*\))*)\)`)
	for _, r := range clause.FindAllStringSubmatch(list, -1) {
		options := groupOptions(r[2])
		timeout, err := strconv.Atoi(cmp.Or(options["SESSION_TIMEOUT"], "0"))
		if err != nil {
			return nil, sqlError(errorSyntax, 15, "Incorrect syntax near '%s'.", options["SESSION_TIMEOUT"])
		}
		all = append(all, model.ReplicaSpec{
			Server: stripQuotes(r[1]), Endpoint: options["ENDPOINT_URL"], Mode: options["AVAILABILITY_MODE"],
			FailoverMode: options["FAILOVER_MODE"], SeedingMode: options["SEEDING_MODE"], SessionTimeout: timeout,
		})
	}
	if len(all) == 0 {
		return nil, sqlError(errorSyntax, 15, "Incorrect syntax near '%s'.", list)
	}
	return all, nil
}

// addReplica takes the group and its new replicas.
func addReplica(ctx context.Context, s *session, words []string) error {
	replicas, err := parseReplicas(words[1])
	if err != nil {
		return err
	}
	for _, r := range replicas {
		spec, err := json.Marshal(r)
		if err != nil {
			return err
		}
		if err := alterGroup(ctx, s, []string{words[0], string(model.GroupAddReplica), string(spec)}); err != nil {
			return err
		}
	}
	return nil
}
