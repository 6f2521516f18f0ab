package sqlservertest

import (
	"context"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// tableForms are the statements on tables. A table has one column of text, whatever CREATE TABLE says.
var tableForms = []form{
	queryForm("INSERT INTO <table> VALUES (<value>)", insertRow),
	queryForm("INSERT INTO <table> ([id], [beat]) VALUES (1, <value>)", insertRow),
	queryForm("UPDATE <table> SET [beat] = [beat] + 1", updateRow),
	queryForm("UPDATE <table> SET [beat] = [beat] + 1 WHERE 1 = 0", updateNothing),
	commandForm("SET XACT_ABORT ON; BEGIN TRANSACTION; INSERT INTO <table> VALUES (<value>); WAITFOR DELAY <value>; "+
		"COMMIT TRANSACTION", slowInsert),
	commandForm("CREATE SCHEMA <name>", func(ctx context.Context, s *session, words []string) error {
		return s.model().SetProperty(ctx, s.database, schemaProperty(words[0]), "dbo")
	}),
	commandForm("CREATE TABLE <table> (<rest>)", func(ctx context.Context, s *session, words []string) error {
		database, table := s.resolveTable(words[0])
		return s.model().CreateTable(ctx, database, table)
	}),
}

// anyColumn is the name of a table's one column, which matches any name.
const anyColumn = "*"

// resolveTable returns a table's database and its name there; dbo is the schema of a name without one.
func (s *session) resolveTable(table string) (database, name string) {
	parts := splitOutsideQuotes(table, '.')
	for i, part := range parts {
		parts[i] = stripQuotes(part)
	}
	name = parts[len(parts)-1]
	if len(parts) > 1 && parts[len(parts)-2] != "" && parts[len(parts)-2] != "dbo" {
		name = parts[len(parts)-2] + "." + name
	}
	if len(parts) > 2 {
		return parts[0], name
	}
	return s.database, name
}

// readTable returns the rows of a table.
func (s *session) readTable(table string) (tds.Result, error) {
	database, name := s.resolveTable(table)
	if err := s.authorizeTable(database, name, "SELECT"); err != nil {
		return tds.Result{}, err
	}
	values, err := s.model().Select(database, name)
	return textView(anyColumn, values), err
}

// insertRow takes the table and the value.
func insertRow(ctx context.Context, s *session, words []string) ([]tds.Result, error) {
	value := words[1]
	if value == "@p1" {
		value = s.p1
	}
	return s.commitRow(ctx, words[0], value, "INSERT")
}

// commitRow commits a row.
func (s *session) commitRow(ctx context.Context, table, value string, permissions ...string) ([]tds.Result, error) {
	database, name := s.resolveTable(table)
	if err := s.authorizeTable(database, name, permissions...); err != nil {
		return nil, err
	}
	return []tds.Result{{Affected: 1}}, s.model().Commit(ctx, database, []model.Row{{Table: name, Value: value}})
}

// updateRow appends a row to represent the update; the value is never read.
func updateRow(ctx context.Context, s *session, words []string) ([]tds.Result, error) {
	return s.commitRow(ctx, words[0], "", "SELECT", "UPDATE")
}

func updateNothing(_ context.Context, s *session, words []string) ([]tds.Result, error) {
	database, name := s.resolveTable(words[0])
	if _, err := s.readTable(words[0]); err != nil {
		return nil, err
	}
	if err := s.model().Access(database, true); err != nil {
		return nil, err
	}
	return []tds.Result{{}}, s.authorizeTable(database, name, "UPDATE")
}

// slowInsert runs a transaction that stays open: it takes the table, the value and the delay as hh:mm:ss.
func slowInsert(ctx context.Context, s *session, words []string) error {
	at, err := time.Parse(time.TimeOnly, words[2])
	if err != nil {
		return sqlError(148, 15, "Incorrect time syntax in time string '%s' used with WAITFOR.", words[2])
	}
	database, _ := s.resolveTable(words[0])
	ended := s.model().Done(database)
	if err := s.model().Access(database, true); err != nil {
		return err
	}
	seconds := at.Hour()*3600 + at.Minute()*60 + at.Second()
	select {
	case <-time.After(time.Duration(seconds) * s.model().Options().Second):
		_, err = insertRow(ctx, s, words)
		return err
	case <-ended:
		return model.ErrEnded
	case <-ctx.Done():
		return ctx.Err()
	}
}
