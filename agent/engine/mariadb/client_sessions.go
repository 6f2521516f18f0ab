//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
)

var _ engine.SessionLister = (*Engine)(nil)

// listSessionsTimeout bounds ListSessions. A handover proceeds without the list.
const listSessionsTimeout = time.Second

// ListSessions implements [engine.SessionLister]. Ages are whole seconds.
func (e *Engine) ListSessions(ctx context.Context) ([]engine.ClientSession, error) {
	r, err := e.findServer()
	if err != nil || r == nil {
		return nil, errors.Join(err, errors.New("the server is not running"))
	}
	ctx, cancel := context.WithTimeout(ctx, listSessionsTimeout)
	defer cancel()
	// information_schema.innodb_trx is a cache that is never refreshed while it is polled.
	innodb, err := e.adminConn.QueryRow(ctx, "show engine innodb status")
	if err != nil {
		return nil, err
	}
	open := parseOpenTransactions(innodb["status"])
	rows, err := e.adminConn.ProcessList(ctx)
	var sessions []engine.ClientSession
	for _, row := range rows {
		if !row.IsClient() || e.isAgent(r, row) {
			continue
		}
		s := engine.ClientSession{ID: row["id"], Name: row.ClientName()}
		s.Busy = open[s.ID] != "" || row["command"] != "Sleep"
		if s.Busy {
			s.Age, _ = time.ParseDuration(cmp.Or(open[s.ID], row["time"]) + "s") // A new session has no time yet.
		}
		sessions = append(sessions, s)
	}
	return sessions, err
}

var activeTransaction = regexp.MustCompile(`(?s)^\S+ ACTIVE (?:\(PREPARED\) )?(\d+) sec.*?\n\w+ thread id (\d+),`)

// parseOpenTransactions returns the age in seconds of each transaction in InnoDB's status, by connection ID.
func parseOpenTransactions(status string) map[string]string {
	open := map[string]string{}
	for entry := range strings.SplitSeq(status, "\n---TRANSACTION ") {
		if m := activeTransaction.FindStringSubmatch(entry); m != nil {
			open[m[2]] = m[1]
		}
	}
	return open
}
