//go:build linux

package sqlconn

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

// AsyncCounters are the server's counts of commits that completed without the mirror.
type AsyncCounters struct{ Transactions, Times uint64 }

// SemiSyncStatus is the server's semi-synchronous replication status.
type SemiSyncStatus struct {
	Clients      uint64 // replicas that may acknowledge commits
	Acknowledged uint64 // commits that a replica acknowledged
	Async        AsyncCounters
	Waited       time.Duration // by all commits together
	Kills        uint64        // KILL statements and statement timeouts, which end a commit's wait
}

// SemiSyncStatus returns the primary's semi-synchronous replication counters.
func (s *Session) SemiSyncStatus(ctx context.Context) (SemiSyncStatus, error) {
	rows, err := s.Query(ctx, "show global status where variable_name like 'Rpl_semi_sync_master%' "+
		"or variable_name in ('Com_kill', 'Max_statement_time_exceeded')")
	if err != nil {
		return SemiSyncStatus{}, fmt.Errorf("query the semi-synchronous replication status: %w", err)
	}
	number := func(name string) uint64 {
		for _, found := range rows {
			if strings.EqualFold(strings.TrimPrefix(found["variable_name"], "Rpl_semi_sync_master_"), name) {
				n, _ := strconv.ParseUint(found["value"], 10, 64)
				return n
			}
		}
		return 0
	}
	return SemiSyncStatus{
		Clients: number("clients"), Acknowledged: number("yes_tx"),
		Async:  AsyncCounters{Transactions: number("no_tx"), Times: number("no_times")},
		Waited: time.Duration(number("tx_wait_time")) * time.Microsecond,
		Kills:  number("Com_kill") + number("Max_statement_time_exceeded"),
	}, nil
}

// MeanWaitSince returns how long a commit waited on average since an earlier status. It returns zero if there was no
// commit, or if the counters were reset.
func (s SemiSyncStatus) MeanWaitSince(before SemiSyncStatus) time.Duration {
	if before.Acknowledged == 0 || s.Acknowledged <= before.Acknowledged || s.Waited < before.Waited {
		return 0
	}
	return (s.Waited - before.Waited) / time.Duration(s.Acknowledged-before.Acknowledged)
}

// BinlogReaders lists the clients that stream the primary's binlog.
type BinlogReaders struct {
	Own    []string // host:port, with the mirror's account
	Others []string // user at host:port, the pair's asynchronous replicas included
	// Former counts the connections of former mirrors, and those of any mirror that are being terminated.
	Former int
}

// FindForeign returns DescribeForeign for the present readers. It counts before and after it lists them, so that a
// mirror which connects or disconnects in between does not cast suspicion on an asynchronous replica.
func (s *Session) FindForeign(ctx context.Context, accounts conf.Accounts) (string, error) {
	before, errBefore := s.SemiSyncStatus(ctx)
	all, errList := s.ProcessList(ctx)
	after, errAfter := s.SemiSyncStatus(ctx)
	if err := cmp.Or(errBefore, errList, errAfter); err != nil {
		return "", fmt.Errorf("list the binlog readers: %w", err)
	}
	return BinlogReadersIn(all, accounts).DescribeForeign(min(before.Clients, after.Clients)), nil
}

// BinlogReadersIn splits the binlog readers into those with the mirror's account and all others.
func BinlogReadersIn(sessions []Row, accounts conf.Accounts) (r BinlogReaders) {
	for _, found := range sessions {
		switch {
		case found["command"] == "Killed" && (accounts.IsDedicated(found["user"]) || found["user"] == accounts.Shared):
			r.Former++
		case !found.IsBinlogDump():
		case accounts.IsMirror(found["user"]):
			r.Own = append(r.Own, found["host"])
		case accounts.IsDedicated(found["user"]):
			r.Former++
			fallthrough
		default:
			r.Others = append(r.Others, found["user"]+" at "+found["host"])
		}
	}
	return r
}

// DescribeForeign describes replicas other than the mirror that may acknowledge commits, or returns "". clients is the
// server's count of semi-synchronous replicas.
func (r BinlogReaders) DescribeForeign(clients uint64) string {
	const do = "; set rpl_semi_sync_slave_enabled = OFF there and restart its I/O thread, or replicate it from the mirror"
	switch {
	case len(r.Own) > 1:
		return "the replication account reads the binlog from " + strings.Join(r.Own, " and ") + "; only the mirror may"
	case clients > uint64(len(r.Own)) && len(r.Others) > 0: // Without others, the count includes a closing connection.
		return strings.Join(r.Others, " and ") + " could acknowledge commits instead of the mirror" + do
	}
	return ""
}

// GroupCommits returns how many groups of commits have been synced to the binlog and have stopped waiting.
func (s *Session) GroupCommits(ctx context.Context) (uint64, error) {
	found, err := s.QueryRow(ctx, "show global status like 'Binlog_group_commits'")
	if err != nil {
		return 0, fmt.Errorf("count the group commits: %w", err)
	}
	return strconv.ParseUint(found["value"], 10, 64)
}
