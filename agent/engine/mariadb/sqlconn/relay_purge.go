//go:build linux

package sqlconn

import (
	"context"
	"fmt"
	"time"
)

// User-level locks end with their session, so they show the server which sessions still exist.
const (
	purgerLock   = "'witness_agent.relay_purger'"   // held by an agent that purges the relay log
	watchdogLock = "'witness_agent.relay_watchdog'" // held by the session that runs WatchPurger
)

// RelaySettings determine how the server applies and purges its relay log.
type RelaySettings struct {
	Index      string // the file that lists the log's files
	Mirror     bool   // the server is set to acknowledge commits
	Parallel   bool   // worker threads apply the transactions
	SyncsAll   bool   // it syncs each event
	CatchingUp bool   // see IsCatchingUp
	Purge      bool
	SpaceLimit int64  // in bytes; 0: none
	IsPurger   bool   // this session has run BecomePurger
	Watchdog   string // the ID of the session that runs WatchPurger, if any
}

// RelaySettings returns the server's present settings.
func (s *Session) RelaySettings(ctx context.Context) (RelaySettings, error) {
	found, err := s.QueryRow(ctx, `select @@global.relay_log_index as name, @@global.slave_parallel_threads as threads,
		@@global.slave_parallel_mode as mode, @@global.relay_log_purge as purges,
		@@global.relay_log_space_limit as space_limit, @@global.rpl_semi_sync_slave_enabled as mirror,
		@@global.sync_relay_log as sync_period, `+catchUpColumn+`,
		is_used_lock(`+purgerLock+`) = connection_id() as purger, is_used_lock(`+watchdogLock+`) as watchdog`)
	if err != nil {
		return RelaySettings{}, fmt.Errorf("read the relay log's settings: %w", err)
	}
	return RelaySettings{
		Index:      found["name"],
		Mirror:     found["mirror"] == "1",
		Parallel:   found["threads"] != "0" && found["mode"] != "none",
		SyncsAll:   found["sync_period"] == "1",
		CatchingUp: found["catching_up"] == "1",
		Purge:      found["purges"] != "0",
		SpaceLimit: found.number("space_limit"),
		IsPurger:   found["purger"] == "1",
		Watchdog:   found["watchdog"],
	}, nil
}

// SuspendPurging keeps a mirror from purging its relay log. It leaves purging on if the role has changed meanwhile.
func (s *Session) SuspendPurging(ctx context.Context) error {
	return s.ExecAll(ctx, "set global relay_log_purge = not @@global.rpl_semi_sync_slave_enabled")
}

// ResumePurging lets the server purge its relay log at each rotation.
func (s *Session) ResumePurging(ctx context.Context) error {
	return s.ExecAll(ctx, "set global relay_log_purge = on")
}

// BecomePurger suspends purging, and makes this session the one that WatchPurger watches. The server closes the session
// if it is idle for the timeout, because the agent then hangs.
func (s *Session) BecomePurger(ctx context.Context, timeout time.Duration) error {
	err := s.ExecAll(ctx, fmt.Sprintf("set session wait_timeout = %.0f", timeout.Seconds()),
		"do get_lock("+purgerLock+", 0)")
	if err != nil {
		return err
	}
	return s.SuspendPurging(ctx)
}

// WatchPurger resumes purging once no session has been the purger for the timeout, or the server is no longer a mirror.
// The loop runs in the server, which completes a statement even if its client has died. EXECUTE IMMEDIATE resets
// its time in the process list, so that neither a query killer nor a monitor takes it for a long query. It returns at
// once if another session runs it.
func (s *Session) WatchPurger(ctx context.Context, timeout time.Duration) error {
	return s.ExecAll(ctx, fmt.Sprintf(`begin not atomic
		declare absent double default 0;
		if get_lock(%s, 0) then
			while absent < %.0f and @@global.rpl_semi_sync_slave_enabled do
				execute immediate 'do /* witness: resumes relay_log_purge if the agent stops */ sleep(0.25)';
				set absent = if(is_free_lock(%s), absent + 0.25, 0);
			end while;
			set global relay_log_purge = on;
		end if;
	end`, watchdogLock, timeout.Seconds(), purgerLock))
}
