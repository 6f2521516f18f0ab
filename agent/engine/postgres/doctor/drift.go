//go:build linux

package doctor

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// checkHosts compares the instance with its partner, as the mirror's agent does. Without a partner it reports only
// local problems.
func (x *examiner) checkHosts(ctx context.Context, partner engine.Partner) {
	const name = "hosts compared"
	own, err := x.compared.Describe(ctx, x.run, x.query)
	if err != nil {
		x.Bad(name, "see the message", "%s", firstLine(err))
		return
	}
	own.Host = partner.Self
	own.Pair = partner.Pair
	found := own.LocalProblems()
	if len(partner.Description) > 0 {
		found = drift.FindDifferences(own, partner)
	}
	for _, d := range found {
		x.Weak(d.Name, d.Advice(partner.Self), "%s", d.What)
	}
	switch {
	case partner.Host == "":
		x.Good(name, "not yet: the instance is not in a pair")
	case len(partner.Description) == 0:
		x.Weak(name, "start the agent of "+partner.Host+", or upgrade it to this release",
			"the agent of %s does not report its instance's configuration", partner.Host)
	case len(found) == 0:
		x.Good(name, "%s and %s have no differences that affect clients", partner.Self, partner.Host)
	}
}

// checkTablespaces checks that the parent directories of the partner's tablespaces exist, as a clone requires.
func (x *examiner) checkTablespaces(partner engine.Partner) {
	var theirs drift.Description
	if json.Unmarshal(partner.Description, &theirs) != nil {
		return
	}
	for _, space := range theirs.Spaces {
		if parent := filepath.Dir(space); !filesys.Exists(parent) {
			x.Weak("tablespace "+space, "install -d -o "+proc.ShellQuote(x.User.Name)+" "+proc.ShellQuote(parent),
				"directory %s does not exist, so %s cannot be cloned", parent, partner.Host)
		}
	}
}

// restoreLeftovers returns the recovery settings that a restore left in postgresql.auto.conf. The agent's starts ignore
// them.
func (x *examiner) restoreLeftovers(ctx context.Context) ([]string, error) {
	rows, err := x.query(ctx, `select distinct lower(name) from pg_file_settings where name is not null
		and sourcefile like '%/postgresql.auto.conf' order by 1`)
	var names []string
	for _, row := range rows {
		if name := row.Text(0); pgconf.ControlsRecovery(name) && !slices.Contains(pgconf.ManagedSettings(), name) {
			names = append(names, name)
		}
	}
	return names, err
}

func (x *examiner) checkLeftovers(ctx context.Context) {
	const name = "leftovers of a restore"
	names, err := x.restoreLeftovers(ctx)
	switch {
	case err != nil:
		x.Bad(name, "see the message", "%s", firstLine(err))
	case len(names) > 0:
		var statements []string
		for _, name := range names {
			statements = append(statements, "alter system reset "+name)
		}
		x.Weak(name, x.Location("", "").Psql(statements...)+" (--fix does)",
			"%s in postgresql.auto.conf: a standby started without the agent would stop replay there, or promote itself",
			strings.Join(names, ", "))
	default:
		x.Good(name, "none in postgresql.auto.conf")
	}
}
