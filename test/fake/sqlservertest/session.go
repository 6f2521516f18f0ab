package sqlservertest

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
)

// session is a client's session. Its requests are sequential, so it needs no lock; only kill is used by another
// goroutine.
type session struct {
	instance *run
	entry    *model.MasterSession // in the list of open sessions
	database string
	p1       string // the parameter of the statement that runs

	externalCluster bool // set by sp_set_session_context
}

// newSession logs a client in. The session ends when its database stops serving.
func (i *run) newSession(ctx context.Context, l tds.Login, kill func()) (tds.Session, tds.Greeting, []tds.Error) {
	const loginClass = 14
	failed := sqlError(18456, loginClass, "Login failed for user '%s'.", l.User)
	login := i.model.Catalog().State().Login(l.User)
	if login == nil || login.Windows || l.Password != login.Password {
		return nil, tds.Greeting{}, []tds.Error{wireError(failed)}
	}
	if login.Disabled {
		disabled := sqlError(18470, loginClass, "Login failed for user '%s'. Reason: The account is disabled.", l.User)
		return nil, tds.Greeting{}, []tds.Error{wireError(disabled)}
	}
	s := &session{instance: i, database: "master",
		entry: &model.MasterSession{Login: l.User, Database: l.Database, Kill: kill}}
	if l.Database == "" || systemDatabase(l.Database) {
		i.model.Catalog().Add(s.entry)
		return s, tds.Greeting{Database: s.database}, nil
	}
	s.database = l.Database
	done := i.model.Done(l.Database)
	e := i.model.Access(l.Database, false)
	if _, err := s.databaseUser(l.Database); e == nil && err != nil {
		e = failed
	}
	if e != nil {
		cannotOpen := sqlError(4060, 11, "Cannot open database \"%s\" requested by the login. The login failed.", l.Database)
		if e.Number == errorDatabase {
			e = failed
		}
		e.Class = min(e.Class, loginClass)
		return nil, tds.Greeting{}, []tds.Error{wireError(cannotOpen), wireError(e)}
	}
	i.model.Catalog().Add(s.entry)
	go func() {
		select {
		case <-ctx.Done():
		case <-done:
			i.model.Catalog().Remove(s.entry)
			kill()
		}
	}()
	return s, tds.Greeting{Database: s.database, Partner: i.partnerOf(l.Database)}, nil
}

// partnerOf returns the name of the failover partner for clients of a mirrored database.
func (i *run) partnerOf(database string) string {
	for _, m := range i.model.Mirroring() {
		if strings.EqualFold(m.Database, database) {
			return m.PartnerInstance
		}
	}
	return ""
}

// Close ends the session.
func (s *session) Close() { s.model().Catalog().Remove(s.entry) }

// Run executes a client's request.
func (s *session) Run(ctx context.Context, q tds.Request) tds.Response {
	var r tds.Response
	if q.Reset {
		s.externalCluster = false
	}
	s.p1 = ""
	if len(q.Params) > 0 {
		s.p1 = fmt.Sprint(q.Params[0].Value)
	}
	var err error
	if q.Procedure != "" {
		err = sqlError(errorSyntax, 15, "The fake has no procedure %s.", q.Procedure)
	} else {
		r.Results, err = s.runBatch(ctx, q.SQL)
	}
	var refused *model.Error
	switch {
	case err == nil:
	case errors.Is(err, model.ErrEnded), errors.Is(err, context.Canceled):
		// The outcome is unknown, so close the connection, as for a killed session. A statement that the client
		// canceled is reported as canceled regardless of its result.
		r.Drop = true
	case errors.As(err, &refused):
		r.Errors = append(r.Errors, wireError(refused))
	default:
		r.Errors = append(r.Errors, tds.Error{Number: 50000, Class: 16, State: 1, Message: "the fake: " + err.Error()})
	}
	return r
}

func wireError(e *model.Error) tds.Error {
	return tds.Error{Number: e.Number, Class: e.Class, State: e.State, Message: e.Message}
}

// runBatch runs statements until one fails. SQL Server would continue after most errors; no client of this fake
// needs that.
func (s *session) runBatch(ctx context.Context, sql string) ([]tds.Result, error) {
	var all []tds.Result
	for strings.TrimSpace(sql) != "" {
		length, results, err := s.runStatement(ctx, sql)
		if err != nil {
			return all, err
		}
		all = append(all, results...)
		sql = sql[length:]
	}
	return all, nil
}

// runForm runs the first statement of a batch by its form and returns its length.
func (s *session) runForm(ctx context.Context, sql string) (int, []tds.Result, error) {
	find := findForm
	if strings.HasPrefix(sql, "SELECT") {
		find = findQueryForm
	}
	m := find(sql)
	if m.run == nil {
		return 0, nil, sqlError(errorSyntax, 15, "Incorrect syntax. The fake does not understand: %s", sql)
	}
	if err := s.authorize(m.text); err != nil {
		return 0, nil, err
	}
	results, err := m.run(ctx, s, m.words)
	return len(m.text), results, err
}

// match is a batch's first statement, with its form and the captured words.
type match struct {
	form
	text  string
	words []string
}

func findForm(sql string) match {
	for _, f := range forms {
		if found := f.pattern.FindStringSubmatch(sql); found != nil {
			m := match{form: f, text: found[0]}
			for _, w := range found[1:] {
				m.words = append(m.words, stripQuotes(w))
			}
			return m
		}
	}
	return match{}
}

func (s *session) model() *model.Instance { return s.instance.model }
