package sqlservertest

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// form is a supported statement: a pattern, and a handler for the captured words.
type form struct {
	pattern *regexp.Regexp
	run     func(ctx context.Context, s *session, words []string) ([]tds.Result, error)
}

// Patterns for quoted T-SQL tokens.
const (
	bracketed = `\[(?:[^\]]|\]\])+\]`
	name      = bracketed + `|[\w$]+`
	text      = `N?'(?:[^']|'')*'`
)

// compilePattern matches a statement. <name>, <table>, <value>, <password>, <word> and <rest> are wildcards. A
// password may also be the placeholder that a transcript has instead.
func compilePattern(sql string) *regexp.Regexp {
	open := strings.NewReplacer(" ", `\s+`, "<name>", "("+name+")", "<table>", `((?:(?:`+name+`)?\.){0,2}(?:`+name+"))",
		"<value>", "("+text+`|\d+|@p1)`, "<password>", "("+text+"|<secret>)", "<word>", `(\w+)`,
		"<rest>", "((?:"+text+"|"+bracketed+`|[^;'\[])+?)`)
	return regexp.MustCompile(`^\s*` + open.Replace(regexp.QuoteMeta(sql)) + `\s*(?:;|$)`)
}

// queryForm returns the form of a statement that returns rows.
func queryForm(sql string, run func(context.Context, *session, []string) ([]tds.Result, error)) form {
	return form{compilePattern(sql), run}
}

// commandForm returns the form of a statement that returns no rows.
func commandForm(sql string, run func(context.Context, *session, []string) error) form {
	return queryForm(sql, func(ctx context.Context, s *session, words []string) ([]tds.Result, error) {
		return nil, run(ctx, s, words)
	})
}

// forms lists every statement of packages sqlserver and tsql. The first match wins.
var forms = slices.Concat(
	commonForms, tableForms, databaseForms, endpointForms, loginForms, groupForms, mirroringForms,
)

var commonForms = []form{
	queryForm("SELECT <rest> FROM <rest>", runSelect),
	queryForm("SELECT <rest>", runSelect),
	queryForm("select 1", func(context.Context, *session, []string) ([]tds.Result, error) { return nil, nil }), // a ping
	queryForm("EXEC sp_server_diagnostics", func(_ context.Context, s *session, _ []string) ([]tds.Result, error) {
		return []tds.Result{s.instance.diagnosticsResult()}, nil
	}),
	commandForm("SHUTDOWN", shutdown),
	commandForm("SHUTDOWN WITH NOWAIT", shutdown),
}

// shutdown stops the instance, which closes the connection. It must not wait, because stopping waits for this
// session.
func shutdown(_ context.Context, s *session, _ []string) error {
	go s.instance.crash()
	return model.ErrEnded
}

var (
	wholeName = regexp.MustCompile("^" + bracketed + "$")
	wholeText = regexp.MustCompile("^" + text + "$")
)

// stripQuotes returns a name or a string without its quotes. Anything else stays as it is.
func stripQuotes(word string) string {
	switch {
	case wholeName.MatchString(word):
		return strings.ReplaceAll(word[1:len(word)-1], "]]", "]")
	case wholeText.MatchString(word):
		word = word[strings.Index(word, "'")+1 : len(word)-1]
		return strings.ReplaceAll(word, "''", "'")
	}
	return word
}

// The error numbers that this package generates.
const (
	errorSyntax   = 102
	errorColumn   = 207
	errorObject   = 208
	errorDatabase = 911
)

// sqlError returns an error as SQL Server reports it.
func sqlError(number int32, class uint8, format string, args ...any) *model.Error {
	return &model.Error{Number: number, Class: class, State: 1, Message: fmt.Sprintf(format, args...)}
}
