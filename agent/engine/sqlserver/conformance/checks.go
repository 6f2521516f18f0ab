package conformance

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// need is something that a check requires beyond its fixture.
type need uint8

const (
	needsThirdServer need = 1 << iota
	needsRestart          // of the first server
	needsThirdRestart
	needsLinkCut
	needsSQLLogins
)

// linkCutTag selects the checks that need Options.Cut.
const linkCutTag = "link-cut"

// check is one question or scenario. A question passes with every answer that the engines handle.
type check struct {
	name    string
	fixture fixture
	needs   need
	steps   func(*run) []step
	about   string
}

// allChecks returns all checks in the order in which they run, the open questions first.
func allChecks() []check {
	return slices.Concat(mirroringQuestions(), groupQuestions(), mirroringScenarios(), groupScenarios())
}

func (c check) matches(selector string) bool {
	suite, _, _ := strings.Cut(c.name, "/")
	return selector == c.name || selector == suite || (selector == linkCutTag && c.needs&needsLinkCut != 0)
}

// List prints the name and purpose of every check.
func List(w io.Writer) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, c := range allChecks() {
		_, _ = fmt.Fprintf(t, "%s\t%s\n", c.name, c.about) // Flush returns the error
	}
	return t.Flush()
}

// skipReason returns why a check cannot run and what to do about it, or "".
func (r *run) skipReason(c check) string {
	if reason := r.lacksFixture(c.fixture); reason != "" {
		return reason
	}
	windowsLoginsOnly := func(s *server) bool { return s.windowsLoginsOnly }
	switch {
	case c.needs&needsThirdServer != 0 && r.c == nil:
		return "it needs a third instance as the witness: add a third --server"
	case c.needs&needsRestart != 0 && r.a.Start == nil:
		return "it restarts " + r.a.name + ": give a --start-command for the first server"
	case c.needs&needsThirdRestart != 0 && r.c.Start == nil:
		return "it restarts " + r.c.name + ": give a --start-command for the third server"
	case c.needs&needsLinkCut != 0 && r.Cut == nil:
		return "it drops packets between the partners: give --cut-command and --heal-command, or --skip " + linkCutTag
	case c.needs&needsSQLLogins != 0 && slices.ContainsFunc(r.servers, windowsLoginsOnly):
		return "it creates a SQL login: enable mixed-mode authentication on every instance"
	}
	return ""
}

func (r *run) lacksFixture(f fixture) string {
	for _, s := range []*server{r.a, r.b} {
		switch {
		case s.engineEdition == tsql.EditionExpress:
			return s.name + " is Express edition, which can only be the third instance"
		case f == mirroredDatabases && s.BackupDir == "":
			return "a mirror is restored from a backup: give --backup-dir, a directory that the first two instances share"
		case f == leasedGroups && s.major() < tsql.Version2019:
			return "the write lease needs SQL Server 2019, and " + s.name + " is version " + s.version
		case f == containedGroups && s.major() < tsql.Version2022:
			return "contained groups need SQL Server 2022, and " + s.name + " is version " + s.version
		case f == containedGroups && s.engineEdition == tsql.EditionStandard:
			return "contained groups need Enterprise edition, and " + s.name + " is " + s.edition
		}
	}
	if f == mirroredDatabases {
		return ""
	}
	if r.c == nil {
		return "Microsoft supports a group of two only with a configuration-only replica: add a third --server"
	}
	for _, s := range r.servers {
		switch {
		case s.major() < tsql.Version2017:
			return "CLUSTER_TYPE = EXTERNAL needs SQL Server 2017, and " + s.name + " is version " + s.version
		case !s.hadr:
			return "availability groups are disabled on " + s.name + ": set MSSQL_ENABLE_HADR=1, or run mssql-conf set " +
				"hadr.hadrenabled 1 or Enable-SqlAlwaysOn, and restart it"
		}
	}
	return ""
}
