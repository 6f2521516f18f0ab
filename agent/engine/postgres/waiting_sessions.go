//go:build linux

package postgres

import (
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
)

// waitingSQL lists the TCP clients whose commit waits for the mirror. A commit is flushed before it waits, so a flush
// position that is read afterwards includes them all.
//
// It includes the clients that wait for a row's lock. When the commit that holds it is canceled, they commit at once,
// and their own timeouts expire before a health check could see that.
const waitingSQL = `(select string_agg(wait_event || '=' || host(client_addr) || ':' || client_port, ' ')
	from pg_stat_get_activity(null) where wait_event in ('SyncRep', 'transactionid', 'tuple') and client_port > 0)`

// parseWaitingSessions reads the result of waitingSQL.
func parseWaitingSessions(list string) (sessions []lease.Waiter) {
	for entry := range strings.FieldsSeq(list) {
		event, client, _ := strings.Cut(entry, "=")
		if session, ok := engine.ParseSession(client); ok {
			sessions = append(sessions, lease.Waiter{Session: session, Logged: event == "SyncRep"})
		}
	}
	return sessions
}
