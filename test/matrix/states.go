package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/test/fleet"
)

// allStates returns the states that combinations are drawn from.
func allStates() []state {
	return slices.Concat(madeStates(), limitStates(), archiveStates(), leftoverStates(), fileStates(), pastStates(),
		nowStates())
}

// configState returns a state that appends settings to a host's postgresql.conf, without a restart.
func configState(flag, kind, names string, settings ...string) state {
	return state{flag: flag, kind: kind, names: names, when: files,
		apply: func(_ context.Context, _ *draw, at *fleet.Host) error {
			return at.AppendConfig("postgresql.conf", settings...)
		}}
}

// limitStates: a mirror needs these settings at least as high as its primary has them.
func limitStates() []state {
	var list []state
	for _, s := range []struct {
		name        string
		less, usual int
	}{
		{"max_connections", 40, 100}, {"max_worker_processes", 4, 8}, {"max_wal_senders", 5, 10},
		{"max_prepared_transactions", 0, 20}, {"max_locks_per_transaction", 32, 64},
	} {
		for _, value := range []int{s.less, 3 * s.usual} {
			flag, line := fmt.Sprintf("%s=%d", s.name, value), fmt.Sprintf("%s = %d", s.name, value)
			list = append(list, configState(flag, s.name, s.name, line))
		}
	}
	return list
}

// leftoverStates returns the settings that a point-in-time recovery leaves behind.
func leftoverStates() []state {
	left := func(flag string, settings ...string) state {
		return state{flag: flag, kind: "restore", when: files,
			apply: func(_ context.Context, _ *draw, at *fleet.Host) error {
				return at.AppendConfig("postgresql.auto.conf", settings...)
			}}
	}
	past := "recovery_target_time = '2026-01-01 00:00:00+00'"
	return []state{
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

// fileStates returns further settings of one host.
func fileStates() []state {
	return []state{
		configState("huge-pages", "", "huge.pages", "huge_pages = on"),
		configState("library", "", "of_one_host", "shared_preload_libraries = 'of_one_host'"),
		configState("remote-apply", "durability", "", "synchronous_commit = remote_apply"),
		configState("commits-local", "durability", "synchronous_commit", "synchronous_commit = local"),
		configState("own-synchronous-standbys", "", "", "synchronous_standby_names = 'reports'"),
		configState("status-interval-0", "", "wal_receiver_status_interval", "wal_receiver_status_interval = 0"),
		configState("no-hot-standby", "", "hot_standby", "hot_standby = off"),
		configState("readers-first", "", "", "max_standby_streaming_delay = -1", "max_standby_archive_delay = -1"),
		configState("hot-standby-feedback", "", "", "hot_standby_feedback = on"),
		readOnly(),
		configState("short-timeouts", "", "", "statement_timeout = 500", "idle_session_timeout = 700",
			"idle_in_transaction_session_timeout = 500", "lock_timeout = 200"),
		configState("region", "", "", "datestyle = 'German'", "timezone = 'Asia/Kathmandu'", "intervalstyle = 'sql_standard'",
			"bytea_output = 'escape'", "extra_float_digits = -5"),
		configState("log-collector", "", "", "logging_collector = on", "log_destination = 'csvlog'"),
		configState("no-titles", "", "", "update_process_title = off", "track_activities = off"),
		configState("no-restart-after-crash", "", "", "restart_after_crash = off"),
		configState("slot-limit", "", "", "max_slot_wal_keep_size = 16MB"),
		configState("other-address", "", "", "listen_addresses = 'localhost'", "port = 5433"),
	}
}

func readOnly() state {
	s := configState("read-only", "", "read.only", "default_transaction_read_only = on")
	s.stops = true
	return s
}

// madeStates returns the variants of a database's initial setup.
func madeStates() []state {
	with := func(flag, kind string, change func(*fleet.Setup)) state {
		return state{flag: flag, kind: kind, when: made, made: change}
	}
	settings := func(flag, kind string, pairs ...string) state {
		return with(flag, kind, func(m *fleet.Setup) {
			for i := 0; i < len(pairs); i += 2 {
				m.Settings[pairs[i]] = pairs[i+1]
			}
		})
	}
	return []state{
		with("log-apart", "", func(m *fleet.Setup) { m.LogApart = true }),
		with("configuration-outside", "", func(m *fleet.Setup) { m.Outside = true }),
		with("adopted", "", func(m *fleet.Setup) { m.Running = true }),
		with("two-addresses", "", func(m *fleet.Setup) { m.TwoAddresses = true }),
		{flag: "prepared-transaction", kind: "max_prepared_transactions", when: made,
			made: func(m *fleet.Setup) { m.Settings["max_prepared_transactions"] = "5" },
			apply: func(ctx context.Context, d *draw, _ *fleet.Host) error {
				return d.atPrimary(ctx, "begin; create table left_open (n int); prepare transaction 'left open'")
			}},
		settings("cluster-name", "", "cluster_name", "15/main"),
		settings("logical", "", "wal_level", "logical"),
		settings("archive", "archive", "archive_mode", "on", "archive_command", "true"),
		settings("archive-fails", "archive", "archive_mode", "on", "archive_command", "false"),
		settings("archive-slow", "archive", "archive_mode", "on", "archive_command", "sleep 4"),
		settings("archive-hangs", "archive", "archive_mode", "on", "archive_command", "sleep 900"),
		settings("archive-always", "archive", "archive_mode", "always", "archive_command", "false"),
	}
}

// archiveStates have both hosts archive to one place and restore from there.
func archiveStates() []state {
	shared := func(m *fleet.Setup) {
		m.Archive = true
	}
	return []state{
		{flag: "archive-shared", kind: "archive", when: made, made: shared},
		{flag: "archive-foreign-timeline", kind: "archive", when: made, made: shared,
			// A test restore has archived its new timeline into the production archive.
			apply: func(ctx context.Context, d *draw, _ *fleet.Host) error {
				end, err := d.pair.Hosts[0].SQL(ctx, "select pg_switch_wal()")
				if err != nil {
					return err
				}
				return d.pair.AddToArchive("00000002.history", fmt.Sprintf("1\t%s\tno recovery target specified\n", end))
			}},
	}
}
