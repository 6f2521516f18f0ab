package action

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

// In any combination of these states, a pair that reports ready must fail over. States with the same Uses exclude each
// other.

// setupStates returns the variants of a database from before it had an agent.
func setupStates() []Action {
	with := func(name, group string, change func(*lab.Setup)) Action {
		return Action{Name: name, Uses: group, Form: "%", Setup: func(c *Config, _ string) { change(&c.Setup) }}
	}
	archive := func(name, mode, command string) Action {
		return with(name, "archive", func(s *lab.Setup) {
			s.Settings["archive_mode"], s.Settings["archive_command"] = mode, command
		})
	}
	prepared := with("prepared-transaction", "max_prepared_transactions", func(s *lab.Setup) {
		s.Settings["max_prepared_transactions"] = "5"
	})
	prepared.Start = runSQL("primary", "begin; create table left_open (n int); prepare transaction 'left open'")
	foreign := with("archive-foreign-timeline", "archive", func(s *lab.Setup) { s.Archive = true })
	foreign.Start = func(c *Call) { // A test restore has archived its new timeline into the production archive.
		end, err := c.Lab.Pair.Hosts[0].SQL(c.Ctx, "select pg_switch_wal()")
		c.Must(err, c.Lab.Pair.AddToArchive("00000002.history", "1\t"+end+"\tno recovery target specified\n"))
	}
	return []Action{
		with("log-apart", "", func(s *lab.Setup) { s.LogApart = true }),
		with("configuration-outside", "", func(s *lab.Setup) { s.Outside = true }),
		with("adopted", "", func(s *lab.Setup) { s.Running = true }),
		with("two-addresses", "", func(s *lab.Setup) { s.TwoAddresses = true }),
		with("cluster-name", "", func(s *lab.Setup) { s.Settings["cluster_name"] = "15/main" }),
		with("logical", "", func(s *lab.Setup) { s.Settings["wal_level"] = "logical" }),
		with("archive-shared", "archive", func(s *lab.Setup) { s.Archive = true }),
		archive("archive", "on", "true"), archive("archive-fails", "on", "false"), archive("archive-slow", "on", "sleep 4"),
		archive("archive-hangs", "on", "sleep 900"), archive("archive-always", "always", "false"), prepared, foreign,
	}
}

// fileStates returns settings of one host, which wait for the next start of its server.
func fileStates() []Action {
	set := func(name, group, excuse string, lines ...string) Action {
		return Action{
			Name: name, Uses: group, Excuse: excuse, Form: "%@{a|b}", Stops: name == "read-only",
			Start: func(c *Call) { c.Must(c.Host.AppendConfig("postgresql.conf", lines...)) },
		}
	}
	preventStart := func(name, excuse, line string) Action {
		return Action{Name: name, Excuse: excuse, Form: "%@{a|b}", Start: func(c *Call) {
			c.Must(c.Host.AppendConfig("postgresql.conf", line))
			c.cure = func(operator *Call) {
				operator.Must(c.Host.ReplaceInConfig("postgresql.conf", regexp.QuoteMeta(line), ""))
			}
		}}
	}
	limit := func(name, values string) Action { // A mirror needs it at least as high as its primary.
		return Action{Name: name, Uses: name, Excuse: name, Form: "%={" + values + "}@{a|b}", Start: func(c *Call) {
			c.Must(c.Host.AppendConfig("postgresql.conf", name+" = "+c.Arg))
		}}
	}
	return []Action{
		limit("max_connections", "40|300"), limit("max_worker_processes", "4|24"), limit("max_wal_senders", "5|30"),
		limit("max_prepared_transactions", "0|60"), limit("max_locks_per_transaction", "32|192"),
		preventStart("huge-pages", "huge.pages", "huge_pages = on"),
		preventStart("library", "of_one_host", "shared_preload_libraries = 'of_one_host'"),
		set("remote-apply", "durability", "", "synchronous_commit = remote_apply"),
		set("commits-local", "durability", "synchronous_commit", "synchronous_commit = local"),
		set("own-synchronous-standbys", "", "", "synchronous_standby_names = 'reports'"),
		set("status-interval-0", "", "wal_receiver_status_interval", "wal_receiver_status_interval = 0"),
		set("no-hot-standby", "", "hot_standby", "hot_standby = off"),
		set("readers-first", "", "", "max_standby_streaming_delay = -1", "max_standby_archive_delay = -1"),
		set("hot-standby-feedback", "", "", "hot_standby_feedback = on"),
		set("read-only", "", "read.only", "default_transaction_read_only = on"),
		set("short-timeouts", "", "", "statement_timeout = 500", "idle_session_timeout = 700",
			"idle_in_transaction_session_timeout = 500", "lock_timeout = 200"),
		set("region", "", "", "datestyle = 'German'", "timezone = 'Asia/Kathmandu'", "intervalstyle = 'sql_standard'",
			"bytea_output = 'escape'", "extra_float_digits = -5"),
		set("log-collector", "", "", "logging_collector = on", "log_destination = 'csvlog'"),
		set("no-titles", "", "", "update_process_title = off", "track_activities = off"),
		set("no-restart-after-crash", "", "", "restart_after_crash = off"),
		set("slot-limit", "", "", "max_slot_wal_keep_size = 16MB"),
		set("other-address", "", "", "listen_addresses = 'localhost'", "port = 5433"),
	}
}

// leftoverStates returns the settings that a point-in-time recovery leaves behind.
func leftoverStates() []Action {
	left := func(name string, lines ...string) Action {
		return Action{Name: name, Uses: "restore", Form: "%@{a|b}", Start: func(c *Call) {
			c.Must(c.Host.AppendConfig("postgresql.auto.conf", lines...))
		}}
	}
	const past = "recovery_target_time = '2026-01-01 00:00:00+00'"
	return []Action{
		left("target-time-pause", past),
		left("target-time-promote", past, "recovery_target_action = 'promote'"),
		left("target-time-shutdown", past, "recovery_target_action = 'shutdown'"),
		left("target-immediate", "recovery_target = 'immediate'"),
		left("target-lsn", "recovery_target_lsn = '0/1800000'", "recovery_target_inclusive = off"),
		left("target-xid", "recovery_target_xid = '750'"),
		left("target-name", "recovery_target_name = 'before the update'"),
		left("target-timeline", "recovery_target_timeline = '1'"),
		left("restore-command-fails", "restore_command = 'false'"),
		left("restore-command-slow", "restore_command = 'sleep 3; false'"),
		left("restore-end-command", "recovery_end_command = 'sleep 60'"),
		left("apply-delay", "recovery_min_apply_delay = '10min'"),
		left("other-upstream", "primary_conninfo = 'host=10.77.255.251'", "primary_slot_name = 'of_somebody'"),
	}
}

// liveStates returns the states that last until the primary is lost.
func liveStates() []Action {
	read := func(name, sql string) Action {
		return Action{Name: name, Form: "%@mirror", Uses: "readers", Excuse: "replay|session|conflict", Start: func(c *Call) {
			runSQL("primary", "create table report as select generate_series(1, 1000) n")(c)
			c.Sleep(time.Second)
			session, err := c.Host.Session(c.Ctx)
			if c.mustUnlessExcused(err); err == nil {
				c.Defer(func() { _ = session.Conn().Close() })
				go func() { _, _ = session.Exec(c.Ctx, sql).ReadAll() }() // until it is canceled
				c.Sleep(time.Second)
				runSQL("primary", "alter table report add column more int")(c)
			}
		}}
	}
	return []Action{
		read("reader", "begin; select count(*) from report; select pg_sleep(150)"),
		read("dump", "begin isolation level repeatable read read only; select count(*) from report"),
		{Name: "replay-paused", Form: "%", Excuse: "replay|paused", Start: runSQL("mirror", "select pg_wal_replay_pause()")},
		{Name: "backlog", Form: "%", Excuse: "replay|behind", Start: runSQL("primary",
			"create table bulk as select n, repeat('x', 200) as what from generate_series(1, 400000) n")},
		{Name: "logical-slot", Form: "%", Start: runSQL("primary",
			"select pg_create_logical_replication_slot('reports', 'pgoutput') where current_setting('wal_level') = 'logical'")},
		{Name: "login-hardened", Form: "%@{a|b}", Excuse: "pg_hba|password|log ?in|refuse", Start: func(c *Call) {
			// Local logins need a password, which the agent does not have.
			c.mustUnlessExcused(c.Host.ReplaceInConfig("pg_hba.conf", `(?m)^(local\s.*\s)(peer|trust)\s*$`, "${1}scram-sha-256"))
			c.mustUnlessExcused(c.Host.Reload())
			c.Host.RestartAgent()
			c.Sleep(3 * time.Second)
		}},
		{Name: "connections-taken", Form: "%@{a|b}", Uses: "readers", Excuse: "connection",
			Stops: true, Start: func(c *Call) {
				for {
					session, err := c.Host.Session(c.Ctx)
					if err != nil {
						return // all are taken
					}
					c.Defer(func() { _ = session.Conn().Close() })
				}
			}},
	}
}

func runSQL(role, sql string) func(*Call) {
	return func(c *Call) {
		_, err := c.resolve(role).Hosts[0].SQL(c.Ctx, sql)
		c.mustUnlessExcused(err)
	}
}

// mustUnlessExcused lets a state fail for a reported reason: a stopped mirror accepts no readers, for example.
func (r *Run) mustUnlessExcused(err error) {
	const tooManyConnections = "SQLSTATE 53300"
	taken := slices.ContainsFunc(r.listActive(), func(c *Call) bool { return c.Name == "connections-taken" })
	if err != nil && taken && strings.Contains(err.Error(), tooManyConnections) {
		r.Logf("error: %v", err) // The plan has locked itself out.
		return
	}
	if reasons := formatReasons(r.Seen()); err != nil && !r.isExcused(reasons) {
		r.Must(fmt.Errorf("%w; %s", err, reasons))
	}
}

// isExcused reports whether the reasons name a state that may prevent a failover.
func (r *Run) isExcused(reasons string) bool {
	return slices.ContainsFunc(r.calls, func(c *Call) bool {
		return c.Excuse != "" && regexp.MustCompile("(?i)"+c.Excuse).MatchString(reasons)
	})
}

// fixFailedStart removes a setting with which an exposed primary cannot start, if its error names the setting. No
// other host may take over, so the outage lasts until then. The primary must then open by itself.
func (c *Call) fixFailedStart() bool {
	p := c.Seen()
	primary, _ := sample{Pair: p}.findHost(p.GetPrimary())
	if p.GetRight() != witnessv1.Right_RIGHT_SOLE || !c.isExcused(primary.GetReport().GetComplaint()) || !c.undoDamage() {
		return false
	}
	c.AwaitCommit(nil, time.Now())
	return true
}

// loseIfReady ends a combination: the pair either names the state that keeps it from being ready, or fails over.
func loseIfReady(c *Call) {
	const readyTimeout = 75 * time.Second
	ready := c.Within(readyTimeout, func() bool { return c.isReadyFor(readyPeriod) })
	reasons, pause := formatReasons(c.Seen()), c.Clients.Gap(c.calls[0].began, time.Now())
	mayStop := c.isExcused(reasons) && slices.ContainsFunc(c.calls, func(c *Call) bool { return c.Stops })
	wasFixed := c.fixFailedStart()
	c.Expect(check.Progress, pause <= c.Scale(worstPause) || mayStop || wasFixed,
		"write downtime of %v: %s", pause, reasons)
	defer c.repair("connections-taken") // the checker needs a connection
	if c.checked = c.resolve("primary").Hosts; !ready {
		c.Expect(check.Progress, c.isExcused(reasons), "the pair is not ready, and nothing names the cause: %s", reasons)
		return
	}
	// An adopted server may have neither checksums nor wal_log_hints, and is then cloned instead of rewound.
	clones, allowed := 0, 1
	if c.hasRun("adopted") && c.Seen().GetEpoch() > 1 {
		allowed++
	}
	for _, one := range c.calls {
		if one.Name == "wipe" {
			allowed++
		}
	}
	c.checked = c.resolve("mirror").Hosts
	c.Play("power-cut@primary served")
	if c.Expect(check.Inconclusive, c.claim != nil, "the pair was no longer ready"); mayStop {
		c.claim = nil // it had warned that it would accept no writes
	}
	for _, h := range c.Lab.Pair.Hosts {
		clones += strings.Count(h.ServerLog(), "replication command: BASE_BACKUP")
	}
	c.Expect(check.Progress, clones <= allowed, "the database was cloned %d times, want at most %d", clones, allowed)
	collides := c.Config.Setup.Archive && strings.Contains(c.checked[0].ServerLog(), "archive command failed")
	c.Expect(check.Progress, !collides, "the new primary's WAL collides with files in the archive")
}
