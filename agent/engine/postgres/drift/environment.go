//go:build linux

package drift

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// readEnvironment reads the names of the server's environment variables. Their values never leave the host.
func (r *reader) readEnvironment(ctx context.Context, server *postmaster.Run) error {
	variables, err := dbuser.ProcessEnvironment(server.PID)
	if err != nil {
		return err
	}
	commands, err := sqlconn.Column(r.ask(ctx,
		"select current_setting('archive_command') || ' ' || current_setting('ssl_passphrase_command')"))
	if err != nil {
		return err
	}
	r.d.Variables = slices.AppendSeq([]string{}, maps.Keys(variables))
	slices.Sort(r.d.Variables)
	r.d.NeededVariables = neededVariables(r.d.Variables, commands[0])
	return nil
}

// neededVariables picks the names that commands expand or that archiving tools read. A server that was started from a
// shell has many others, which do not matter.
func neededVariables(names []string, commands string) []string {
	expanded := map[string]bool{}
	os.Expand(commands, func(reference string) string {
		name, _, _ := strings.Cut(reference, ":")
		expanded[name] = true
		return ""
	})
	tools := []string{"AWS_", "AZURE_", "GOOGLE_", "BARMAN_", "PGBACKREST_", "WALG_", "WALE_"}
	if strings.TrimSpace(strings.TrimPrefix(commands, "(disabled)")) == "" {
		tools = nil // Archiving is not in use.
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !expanded[name] && !slices.ContainsFunc(tools, func(p string) bool { return strings.HasPrefix(name, p) })
	})
}

func compareEnvironments(serves, follows Description) []Difference {
	missing := slices.DeleteFunc(slices.Clone(serves.NeededVariables), func(name string) bool {
		return slices.Contains(follows.Variables, name)
	})
	if len(missing) == 0 || follows.Variables == nil {
		return nil
	}
	return []Difference{{
		Name: "environment", Code: warning.EnvironmentDiffers.Code,
		What: fmt.Sprintf("the server on %s lacks the environment variables %s, which commands such as archive_command "+
			"may need after a failover", follows.Host, engine.JoinFew(missing)),
		remedy: "set them under the key environment in the agent's configuration on " + follows.Host +
			", then restart the agent and the server",
	}}
}
