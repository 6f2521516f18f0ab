//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// lookToAdopt is what decides whether a server can be adopted as it runs.
const lookToAdopt = `select current_setting('config_file'), current_setting('port'),
	current_setting('listen_addresses'), current_setting('wal_level'),
	current_setting('max_wal_senders'), current_setting('max_replication_slots'),
	(select count(*) from pg_replication_slots where slot_name not like 'witness\_%'),
	(select source from pg_settings where name = 'synchronous_standby_names'),
	(select coalesce(min(coalesce(sourcefile, '?') || ' line ' || coalesce(sourceline, 0) || ': ' || error), '')
		from pg_file_settings where error <> 'setting could not be applied'
			and error not like '%cannot be changed without restarting the server'),
	exists (select from pg_file_settings where name = 'synchronous_standby_names'
		and sourcefile like '%/postgresql.auto.conf')`

// fitToAdopt says why a running primary must be restarted to become the pair's, or gives an error if a
// restart would not help, or end in a server that does not start.
func (e *Engine) fitToAdopt(ctx context.Context, r *run) (unfit string, err error) {
	rows, err := e.acting.query(ctx, r, lookToAdopt)
	if err != nil {
		return "", err
	}
	row := rows[0]
	if !sameFile(row.text(0), e.adminFile()) {
		return "", fmt.Errorf("it runs with %s, and the agent's configuration says %s; set config_file to the former",
			row.text(0), e.adminFile())
	}
	if wrong := row.text(8); wrong != "" {
		return "", fmt.Errorf("its configuration has an error, with which it would not start again: %s", wrong)
	}
	if row.true(9) {
		return "", errors.New("synchronous_standby_names is set in postgresql.auto.conf, which wins over the agent's " +
			"file; run ALTER SYSTEM RESET synchronous_standby_names")
	}
	if row.text(3) == "minimal" {
		return "", fmt.Errorf("wal_level is minimal, so no standby can start, nor can this server restart as one; set "+
			"it to replica in %s (witness-agent doctor --fix does), restart the server, and promote again", e.adminFile())
	}
	if source := row.text(7); source == "command line" {
		return "synchronous_standby_names is set on its command line", nil
	}
	if port := row.text(1); port != e.listenPort() {
		return fmt.Sprintf("it listens on port %s, and the configuration's listen says %s", port, e.listenPort()), nil
	}
	if !e.listensAsWanted(ctx, row.text(2)) {
		return fmt.Sprintf("its listen_addresses (%s) do not serve %s, which the configuration's listen says",
			row.text(2), e.listenHost()), nil
	}
	return e.fitToReplicate(ctx, row)
}

// fitToReplicate looks at what only a restart changes: it helps if the files have been changed already.
func (e *Engine) fitToReplicate(ctx context.Context, row values) (unfit string, err error) {
	slots, _ := strconv.Atoi(row.text(6))
	for _, need := range []struct {
		name, has string
		enough    func(string) bool
		want      string
	}{
		{"max_wal_senders", row.text(4), atLeast(leastSenders), "10"},
		{"max_replication_slots", row.text(5), atLeast(slots + 1), strconv.Itoa(slots + 10)},
	} {
		if need.enough(need.has) {
			continue
		}
		later, set := e.cfg.Settings[need.name]
		if !set {
			if later, err = e.plainValue(ctx, need.name); err != nil {
				return "", err
			}
		}
		if !need.enough(later) {
			return "", fmt.Errorf("%s is %s, too little for a mirror; set it to %s in %s (witness-agent doctor --fix "+
				"does) and promote again: it takes a restart, which is then done", need.name, need.has, need.want, e.adminFile())
		}
		return fmt.Sprintf("%s is %s, and will be %s after a restart", need.name, need.has, later), nil
	}
	return "", nil
}

// leastSenders is what a clone needs at the primary: one for the files and one for the log.
const leastSenders = 2

func atLeast(least int) func(string) bool {
	return func(text string) bool {
		n, err := strconv.Atoi(text)
		return err == nil && n >= least
	}
}

// listensAsWanted says whether a server with these listen_addresses is reached where the configuration says.
func (e *Engine) listensAsWanted(ctx context.Context, addresses string) bool {
	want := e.listenHost()
	var have []string
	for part := range strings.SplitSeq(addresses, ",") {
		have = append(have, strings.TrimSpace(part))
	}
	if slices.Contains(have, "*") || slices.Contains(have, want) {
		return true
	}
	if engine.AnyHost(want) {
		return false
	}
	wanted, err := lookup(ctx, want)
	if err != nil {
		return false
	}
	served := map[string]bool{}
	for _, host := range have {
		found, err := lookup(ctx, host)
		if err != nil {
			continue
		}
		for _, address := range found {
			served[address] = true
		}
	}
	// A name may stand for addresses of both kinds, of which hosts rarely serve all.
	return slices.ContainsFunc(wanted, func(address string) bool {
		ip := net.ParseIP(address)
		return served[address] || ip != nil && (ip.To4() != nil && served["0.0.0.0"] || ip.To4() == nil && served["::"])
	})
}

func lookup(ctx context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	return net.DefaultResolver.LookupHost(ctx, host)
}

func sameFile(a, b string) bool {
	if a == b {
		return true
	}
	one, err := filepath.EvalSymlinks(a)
	if err != nil {
		return false
	}
	other, err := filepath.EvalSymlinks(b)
	return err == nil && one == other
}

// restartable makes sure, before a server that somebody else started is stopped, that it can be started, and a
// primary also that it can become one again. If not, the server goes on and what was changed is undone: a gate
// that stays would at the next reload hold commits that nobody lets go.
func (e *Engine) restartable(ctx context.Context, r *run) error {
	dir, err := e.plainValue(ctx, "data_directory")
	if err != nil {
		return err
	}
	if !sameFile(dir, e.cfg.DataDir) {
		return fmt.Errorf("%s says data_directory = %s, and the agent's configuration data_dir %s; make them the "+
			"same", e.adminFile(), dir, e.cfg.DataDir)
	}
	return e.tryGate(ctx, r, func() error {
		if err := e.assureGate(); err != nil {
			return err
		}
		if recovering, err := e.inRecovery(ctx, r); err == nil && recovering {
			return nil // It serves nobody who writes, and as a copy it is of use.
		}
		return e.checkRest(ctx)
	})
}

// adoptionWarnings covers a server that the agent governs but did not start.
func (e *Engine) adoptionWarnings(ctx context.Context, r *run, ask asker) ([]engine.Warning, error) {
	if !r.adopted.Load() {
		return nil, nil
	}
	rows, err := ask(ctx, `select current_setting('wal_log_hints') = 'off' and
		current_setting('data_checksums') = 'off', current_setting('unix_socket_directories')`)
	if err != nil {
		return nil, err
	}
	var all []engine.Warning
	if rows[0].true(0) {
		all = append(all, engine.Warning{
			Code: "rewind_unavailable", Severity: engine.SeverityWarning,
			Text: "adopted as it runs, without data checksums or wal_log_hints: if it is lost and comes back it is " +
				"cloned, not rewound",
			Remedy: "switch over or restart when convenient: the agent starts the server with wal_log_hints on",
		})
	}
	if dirs := rows[0].text(1); dirs != e.cfg.SocketDir {
		all = append(all, engine.Warning{
			Code: "socket_dir_differs", Severity: engine.SeverityWarning,
			Text: fmt.Sprintf("its sockets are in %s, and will be in %s (socket_dir) after the agent's next start of it",
				dirs, e.cfg.SocketDir),
			Remedy: "set socket_dir to the directory that local clients use",
		})
	}
	return all, nil
}

// logicalWarning warns of logical slots: PostgreSQL before 17 does not copy them to a mirror.
func (e *Engine) logicalWarning(ctx context.Context, _ *run, ask asker) ([]engine.Warning, error) {
	rows, err := ask(ctx, logicalSlots)
	if err != nil || rows[0].text(0) == "" {
		return nil, err
	}
	return []engine.Warning{{
		Code: "logical_slots", Severity: engine.SeverityWarning, Text: slotsLost(rows[0].text(0)),
	}}, nil
}

// logicalSlots is what a primary has that its mirror will not have.
const logicalSlots = `select coalesce(string_agg(slot_name, ', ' order by slot_name), '')
	from pg_replication_slots where slot_type = 'logical' and not temporary and not pg_is_in_recovery()`

// slotsLost says what becomes of logical slots.
func slotsLost(names string) string {
	return "logical slots (" + names + ") stay behind at a failover or switchover: their subscribers must recreate " +
		"them on the new primary and resynchronize"
}
