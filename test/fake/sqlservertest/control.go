package sqlservertest

import (
	"context"
	"regexp"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// This file implements the statements that contain others: IF and EXEC of a string. They cannot be forms, because the
// list of forms would then refer to itself.

var (
	ifNull   = regexp.MustCompile(`^\s*IF (\w+)\((` + text + `)\) IS (NOT )?NULL `)
	ifExists = regexp.MustCompile(`^\s*IF (NOT )?EXISTS \(SELECT \* FROM ((?:` + text + "|" + bracketed + `|[^)'])+)\) `)
	execIn   = compilePattern("EXEC <name>.sys.sp_executesql <value>")
	execHere = compilePattern("EXEC (<value>)")
)

// runStatement runs the first statement of a batch and returns its length.
func (s *session) runStatement(ctx context.Context, sql string) (int, []tds.Result, error) {
	if m := ifNull.FindStringSubmatch(sql); m != nil {
		found, err := s.objectExists(m[1], stripQuotes(m[2]))
		if err != nil {
			return 0, nil, err
		}
		return s.runIf(ctx, found == (m[3] != ""), sql, len(m[0]))
	}
	if m := ifExists.FindStringSubmatch(sql); m != nil {
		all, err := s.resolveFrom(m[2])
		if err != nil {
			return 0, nil, err
		}
		return s.runIf(ctx, (len(all.Rows) > 0) == (m[1] == ""), sql, len(m[0]))
	}
	if m := execIn.FindStringSubmatch(sql); m != nil {
		results, err := s.runIn(ctx, stripQuotes(m[1]), stripQuotes(m[2]))
		return len(m[0]), results, err
	}
	if m := execHere.FindStringSubmatch(sql); m != nil {
		results, err := s.runBatch(ctx, stripQuotes(m[1]))
		return len(m[0]), results, err
	}
	return s.runForm(ctx, sql)
}

// runIf runs or skips the statement that begins at start.
func (s *session) runIf(ctx context.Context, condition bool, sql string, start int) (int, []tds.Result, error) {
	if !condition {
		return min(start+len(splitOutsideQuotes(sql[start:], ';')[0])+len(";"), len(sql)), nil, nil
	}
	length, results, err := s.runStatement(ctx, sql[start:])
	return start + length, results, err
}

// runIn runs a batch in another database.
func (s *session) runIn(ctx context.Context, database, sql string) ([]tds.Result, error) {
	if err := s.model().Access(database, false); err != nil {
		return nil, err
	}
	if _, err := s.databaseUser(database); err != nil {
		return nil, err
	}
	defer func(was string) { s.database = was }(s.database)
	s.database = database
	return s.runBatch(ctx, sql)
}
