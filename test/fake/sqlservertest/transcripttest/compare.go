package transcripttest

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// comparer compares recorded answers with the fake's. Identifiers differ in every run, so it learns which of the fake's
// stands for which recorded one, and holds both sides to that from then on.
type comparer struct {
	identifier *regexp.Regexp
	// translate turns the recorded addresses in a text into the fake's.
	translate func(string) string
	ids       idMap
	// uncertain are the values of writes that got no answer or raced with a change; a table may or may not have them.
	uncertain map[string]bool
}

func newComparer(translate func(string) string) *comparer {
	return &comparer{
		identifier: regexp.MustCompile(`(?i)\b(0x[0-9a-f]{16,}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})\b`),
		translate:  translate, ids: idMap{}, uncertain: map[string]bool{},
	}
}

// idMap is a one-to-one map between recorded identifiers and the fake's, with an entry for each direction.
type idMap map[idKey]string

type idKey struct {
	value  string
	ofFake bool
}

// bind reports whether two identifiers stand for each other, and makes them do so if both are new.
func (m idMap) bind(recorded, fake string) bool {
	from, to := idKey{strings.ToUpper(recorded), false}, idKey{strings.ToUpper(fake), true}
	if m[from] == "" && m[to] == "" {
		m[from], m[to] = fake, recorded
	}
	return strings.EqualFold(m[from], fake)
}

// substituteIDs puts the fake's identifiers into a statement, such as a certificate that one instance hands to another.
func (c *comparer) substituteIDs(text string) string {
	return c.identifier.ReplaceAllStringFunc(text, func(recorded string) string {
		if fake, known := c.ids[idKey{strings.ToUpper(recorded), false}]; known {
			return fake
		}
		return recorded
	})
}

func describeOutcome(e transcript.Entry) string {
	switch {
	case e.Error == nil:
		return "success"
	case isUnanswered(e):
		return "no answer"
	default:
		return "error " + strings.Trim(fmt.Sprint(e.Error.Numbers), "[]")
	}
}

// compareOutcome describes how success and error numbers differ; "" if they do not.
func compareOutcome(recorded, fake transcript.Entry) string {
	if describeOutcome(recorded) == describeOutcome(fake) {
		return ""
	}
	withMessage := func(e transcript.Entry) string {
		if e.Error == nil {
			return describeOutcome(e)
		}
		return fmt.Sprintf("%s (%s)", describeOutcome(e), e.Error.Message)
	}
	return fmt.Sprintf("recorded %s, the fake gives %s", withMessage(recorded), withMessage(fake))
}

// compareColumns describes how the result sets' columns differ, one text each.
func compareColumns(recorded, fake transcript.Entry) (differences []string) {
	if len(recorded.Results) != len(fake.Results) {
		return []string{fmt.Sprintf("recorded %d result sets, the fake gives %d", len(recorded.Results), len(fake.Results))}
	}
	for n, result := range recorded.Results {
		want, got := result.Columns, fake.Results[n].Columns
		if len(want) != len(got) {
			return []string{fmt.Sprintf("recorded the columns %v, the fake gives %v", want, got)}
		}
		for m := range want {
			if want[m] != got[m] {
				differences = append(differences, fmt.Sprintf("recorded column %d as %q of type %s, the fake gives %q of type %s",
					m+1, want[m].Name, want[m].Type, got[m].Name, got[m].Type))
			}
		}
	}
	return differences
}

// resultSet is what the comparison of two rows needs to know besides them.
type resultSet struct {
	instance string
	columns  []transcript.Column
	leeway   *leeway
}

// compareRows describes how the rows differ, in any order; "" if they do not. It learns identifiers only from answers
// that are equal.
func (c *comparer) compareRows(recorded, fake transcript.Entry, l *leeway) string {
	ids := c.ids
	for n, result := range recorded.Results {
		if n >= len(fake.Results) || len(result.Columns) != len(fake.Results[n].Columns) {
			return "" // compareColumns reports it
		}
		set := resultSet{recorded.Instance, result.Columns, l}
		var missing [][]*string
		extra := slices.DeleteFunc(slices.Clone(fake.Results[n].Rows), c.isUncertain)
		for _, row := range slices.DeleteFunc(slices.Clone(result.Rows), c.isUncertain) {
			found := slices.IndexFunc(extra, func(candidate []*string) bool {
				trial := maps.Clone(ids)
				if len(c.differingColumns(trial, set, row, candidate)) > 0 {
					return false
				}
				ids = trial
				return true
			})
			if found >= 0 {
				extra = slices.Delete(extra, found, found+1)
			} else if !partlyModeled(recorded.Text) {
				missing = append(missing, row)
			}
		}
		if len(missing)+len(extra) > 0 {
			return c.describeRows(ids, set, missing, extra)
		}
	}
	c.ids = ids
	return ""
}

func (c *comparer) isUncertain(row []*string) bool {
	return len(row) == 1 && row[0] != nil && c.uncertain[*row[0]]
}

// partlyModeled reports whether a query reads a view of which the fake has only the rows that the agent needs.
func partlyModeled(text string) bool {
	views := []string{"sys.server_principals", "sys.fn_my_permissions", "sys.dm_os_performance_counters"}
	return slices.ContainsFunc(views, func(view string) bool { return strings.Contains(text, view) })
}

func (c *comparer) differingColumns(ids idMap, set resultSet, want, got []*string) []int {
	var differing []int
	for n, column := range set.columns {
		same := (want[n] == nil) == (got[n] == nil) &&
			(want[n] == nil || c.sameValue(ids, set.instance, column, *want[n], *got[n]))
		if !same && !set.leeway.allows(column, want[n], got[n]) {
			differing = append(differing, n)
		}
	}
	return differing
}

func (c *comparer) sameValue(ids idMap, instance string, column transcript.Column, want, got string) bool {
	switch name := column.Name; {
	case name == "sqlserver_start_time": // It must change when the recorded one does, and only then.
		return ids.bind(instance+" "+want, instance+" "+got)
	case column.IsMeasurement(), want == tsql.Hidden, strings.HasPrefix(column.Type, "DATETIME"),
		strings.HasSuffix(name, "_lsn"), strings.HasSuffix(name, "_path"), strings.Contains(got, "Microsoft SQL Server"),
		slices.Contains([]string{"database_id", "sequence_number", "log_reuse_wait_desc", "port"}, name):
		return true // These depend on the installation and the load. Only whether they are NULL is compared.
	case want != "" && c.identifier.FindString(want) == want:
		return ids.bind(want, got)
	default:
		return c.translate(want) == got
	}
}

// describeRows names the values in which the most similar rows differ, or else a row that only one side has.
func (c *comparer) describeRows(ids idMap, set resultSet, missing, extra [][]*string) string {
	switch {
	case len(extra) == 0:
		return fmt.Sprintf("the fake lacks %d recorded rows, first %s", len(missing), describeRow(missing[0]))
	case len(missing) == 0:
		return fmt.Sprintf("the fake gives %d rows that were not recorded, first %s", len(extra), describeRow(extra[0]))
	}
	differing := func(row []*string) []int {
		return c.differingColumns(maps.Clone(ids), set, missing[0], row)
	}
	nearest := slices.MinFunc(extra, func(a, b []*string) int { return len(differing(a)) - len(differing(b)) })
	var parts []string
	for _, n := range differing(nearest) {
		parts = append(parts, fmt.Sprintf("recorded %s = %s, the fake gives %s",
			set.columns[n].Name, describeValue(missing[0][n]), describeValue(nearest[n])))
	}
	return strings.Join(parts, "; ") + ", in the row " + describeRow(missing[0])
}

func describeRow(row []*string) string {
	values := make([]string, len(row))
	for n, value := range row {
		values[n] = describeValue(value)
	}
	return "(" + strings.Join(values, ", ") + ")"
}

func describeValue(value *string) string {
	if value == nil {
		return "NULL"
	}
	return fmt.Sprintf("%.60q", *value)
}
