package sqlservertest

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// This file implements SELECT: it finds the view or table, and picks and names the columns.

var (
	aliased   = regexp.MustCompile(`^(.+) AS (\w+)$`)
	qualified = regexp.MustCompile(`^(?:\w+\.)?([a-z]\w*)$`)
	quoted    = regexp.MustCompile(text + "|" + bracketed)
	spaces    = regexp.MustCompile(text + "|" + bracketed + `|\s+`)
)

// Agents send the same few queries all the time, and parsing them took half of the tests' CPU time.
var (
	findQueryForm = memoize(findForm)
	parseSource   = memoize(normalizeSpace)
	parseColumns  = memoize(func(list string) (items [][2]string) {
		for _, item := range splitOutsideQuotes(list, ',') {
			expression, column := selectItem(item)
			items = append(items, [2]string{expression, column})
		}
		return items
	})
)

// memoize caches the results of a pure function. Callers must not change them.
func memoize[T any](parse func(string) T) func(string) T {
	var cache sync.Map
	return func(sql string) T {
		result, ok := cache.Load(sql)
		if !ok {
			result, _ = cache.LoadOrStore(sql, parse(sql))
		}
		return result.(T)
	}
}

// splitOutsideQuotes splits at each separator that is outside quotes, brackets and parentheses.
func splitOutsideQuotes(sql string, separator byte) []string {
	masked := quoted.ReplaceAllStringFunc(sql, func(q string) string { return strings.Repeat("_", len(q)) })
	var parts []string
	depth, start := 0, 0
	for i := range len(masked) {
		switch {
		case masked[i] == '(':
			depth++
		case masked[i] == ')':
			depth--
		case masked[i] == separator && depth == 0:
			parts, start = append(parts, sql[start:i]), i+1
		}
	}
	return append(parts, sql[start:])
}

// normalizeSpace turns white space outside quotes into single spaces.
func normalizeSpace(sql string) string {
	return spaces.ReplaceAllStringFunc(strings.TrimSpace(sql), func(match string) string {
		if strings.TrimSpace(match) == "" {
			return " "
		}
		return match
	})
}

// selectItem splits an item of a select list into its expression and the name that SQL Server gives the column: the
// alias, a column's name without its table, or none.
func selectItem(item string) (expression, column string) {
	item = normalizeSpace(item)
	if m := aliased.FindStringSubmatch(item); m != nil {
		return m[1], m[2]
	}
	if m := qualified.FindStringSubmatch(item); m != nil {
		return item, m[1]
	}
	return item, ""
}

// runSelect executes a SELECT, given its columns and its FROM clause.
func runSelect(_ context.Context, s *session, words []string) ([]tds.Result, error) {
	if len(words) == 1 {
		return s.selectScalars(words[0])
	}
	all, err := s.resolveFrom(parseSource(words[1]))
	if err != nil {
		return nil, err
	}
	result := tds.Result{Rows: make([][]any, len(all.Rows))}
	for _, item := range parseColumns(words[0]) {
		expression, column := item[0], item[1]
		if expression == "COUNT(*)" {
			count := [][]any{{int64(len(all.Rows))}}
			return []tds.Result{{Columns: []tds.Column{{Name: column, Kind: tds.Int}}, Rows: count}}, nil
		}
		n := slices.IndexFunc(all.Columns, func(c tds.Column) bool { return c.Name == expression || c.Name == anyColumn })
		if n < 0 {
			return nil, sqlError(errorColumn, 16, "Invalid column name '%s'.", expression)
		}
		selected := all.Columns[n]
		selected.Name = column
		result.Columns = append(result.Columns, selected)
		for i, row := range all.Rows {
			result.Rows[i] = append(result.Rows[i], row[n])
		}
	}
	return []tds.Result{result}, nil
}

func (s *session) selectScalars(list string) ([]tds.Result, error) {
	result := tds.Result{Rows: make([][]any, 1)}
	for _, item := range parseColumns(list) {
		expression, column := item[0], item[1]
		kind, value, err := s.evalScalar(expression)
		if err != nil {
			return nil, err
		}
		result.Columns = append(result.Columns, tds.Column{Name: column, Kind: kind})
		result.Rows[0] = append(result.Rows[0], value)
	}
	return []tds.Result{result}, nil
}

var whereName = regexp.MustCompile(`^(sys\.\w+) WHERE name = (` + text + `)$`)

// resolveFrom returns the rows and columns of what follows FROM, as far as the session's login may see them.
func (s *session) resolveFrom(source string) (tds.Result, error) {
	if !strings.HasPrefix(source, "sys.") {
		return s.readTable(source)
	}
	if m := whereName.FindStringSubmatch(source); m != nil {
		all, err := s.resolveFrom(m[1])
		all.Rows = slices.DeleteFunc(all.Rows, func(row []any) bool {
			first, _ := row[0].(string) // the name column of every view that is queried this way
			return !strings.EqualFold(first, stripQuotes(m[2]))
		})
		return all, err
	}
	all, ok := s.adminView(source)
	if !ok {
		all, ok = s.instance.findView(source, s.p1)
	}
	if !ok {
		return all, sqlError(errorObject, 16, "Invalid object name: the fake does not look into '%s'.", source)
	}
	return s.visibleRows(source, all)
}
