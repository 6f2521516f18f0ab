//go:build linux

package checks

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// adoptionSQL reads the settings that decide whether a running server can be adopted.
const adoptionSQL = `select current_setting('config_file'), current_setting('port'),
	current_setting('listen_addresses'), current_setting('wal_level'),
	current_setting('max_wal_senders'), current_setting('max_replication_slots'),
	(select count(*) from pg_replication_slots where slot_name not like 'witness\_%'),
	(select source from pg_settings where name = 'synchronous_standby_names'),
	(select coalesce(min(coalesce(sourcefile, '?') || ' line ' || coalesce(sourceline, 0) || ': ' || error), '')
		from pg_file_settings where error <> 'setting could not be applied'
			and error not like '%cannot be changed without restarting the server'),
	exists (select from pg_file_settings where name = 'synchronous_standby_names'
		and sourcefile like '%/postgresql.auto.conf')`

// FitToAdopt returns the reason why a running primary must be restarted to join the pair, or "". It returns an error if
// a restart would not help or would fail.
func (ch *Checker) FitToAdopt(ctx context.Context, ask sqlconn.QueryFunc) (unfit string, err error) {
	rows, err := ask(ctx, adoptionSQL)
	if err != nil {
		return "", err
	}
	row := rows[0]
	if !filesys.SameFile(row.Text(0), ch.AdminFile()) {
		return "", fmt.Errorf("it runs with %s, but the agent is configured with %s; set config_file to the former",
			row.Text(0), ch.AdminFile())
	}
	if wrong := row.Text(8); wrong != "" {
		return "", fmt.Errorf("it would not start again because of a configuration error: %s", wrong)
	}
	if row.Bool(9) {
		return "", errors.New("synchronous_standby_names is set in postgresql.auto.conf, which overrides the agent's " +
			"file; run ALTER SYSTEM RESET synchronous_standby_names")
	}
	if row.Text(3) == "minimal" {
		return "", fmt.Errorf("wal_level is minimal, so no standby can start, nor can this server restart as one; set "+
			"it to replica in %s (witness-agent doctor --fix does), restart the server, and promote again", ch.AdminFile())
	}
	if source := row.Text(7); source == "command line" {
		return "synchronous_standby_names is set on its command line", nil
	}
	if port := row.Text(1); port != ch.ListenPort() {
		return fmt.Sprintf("it listens on port %s, but the agent's listen setting has %s", port, ch.ListenPort()), nil
	}
	if !coversHost(ctx, row.Text(2), ch.ListenHost()) {
		return fmt.Sprintf("its listen_addresses (%s) do not include %s from the agent's listen setting",
			row.Text(2), ch.ListenHost()), nil
	}
	return ch.fitToReplicate(ctx, row)
}

// TakeoverWarnings reports another failover manager while the agent does not control the server; r may be nil. The
// result must be in the first observation, because it keeps a new pair from forming.
func (ch *Checker) TakeoverWarnings(r *postmaster.Run) []engine.Warning {
	if ch.HasGate() && (r == nil || r.Governed()) {
		return nil
	}
	return FindManagerConflict(ch.Instance).Warnings()
}

// fitToReplicate checks settings that need a restart. A restart helps only if the files already have sufficient values.
func (ch *Checker) fitToReplicate(ctx context.Context, row sqlconn.Row) (unfit string, err error) {
	slots, _ := strconv.Atoi(row.Text(6))
	for _, need := range []struct {
		name, has string
		enough    func(string) bool
		want      string
	}{
		{"max_wal_senders", row.Text(4), AtLeast(MinWALSenders), "10"},
		{"max_replication_slots", row.Text(5), AtLeast(slots + 1), strconv.Itoa(slots + 10)},
	} {
		if need.enough(need.has) {
			continue
		}
		later, set := ch.Cfg.Settings[need.name]
		if !set {
			if later, err = ch.PlainValue(ctx, need.name); err != nil {
				return "", err
			}
		}
		if !need.enough(later) {
			return "", fmt.Errorf("%s is %s, too low for a mirror; set it to %s in %s (witness-agent doctor --fix does) "+
				"and promote again, which restarts the server", need.name, need.has, need.want, ch.AdminFile())
		}
		return fmt.Sprintf("%s is %s, and will be %s after a restart", need.name, need.has, later), nil
	}
	return "", nil
}

// MinWALSenders is what pg_basebackup needs: one sender for the files and one for WAL.
const MinWALSenders = 2

// AtLeast returns a function that checks a numeric setting against a minimum.
func AtLeast(least int) func(string) bool {
	return func(text string) bool {
		n, err := strconv.Atoi(text)
		return err == nil && n >= least
	}
}

// coversHost reports whether these listen_addresses include a name or address.
func coversHost(ctx context.Context, addresses, want string) bool {
	have := pgconf.SplitList(addresses)
	if slices.Contains(have, "*") || slices.Contains(have, want) {
		return true
	}
	if engine.IsWildcardHost(want) {
		return slices.Contains(have, "0.0.0.0") && slices.Contains(have, "::")
	}
	wanted, err := sqlconn.Lookup(ctx, want)
	if err != nil {
		return false
	}
	served := map[string]bool{}
	for _, host := range have {
		found, err := sqlconn.Lookup(ctx, host)
		if err != nil {
			continue
		}
		for _, address := range found {
			served[address] = true
		}
	}
	// A name may resolve to IPv4 and IPv6 addresses, and hosts rarely listen on all of them.
	return slices.ContainsFunc(wanted, func(address string) bool {
		ip := net.ParseIP(address)
		return served[address] || (ip != nil && ((ip.To4() != nil && served["0.0.0.0"]) || (ip.To4() == nil && served["::"])))
	})
}

// AdoptedSettings returns the agent's settings that need no restart: its defaults where the administrator has set
// nothing, and its configured settings.
func (ch *Checker) AdoptedSettings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]pgconf.Setting, error) {
	rows, err := ask(ctx, `select name, source = 'default' or coalesce(sourcefile, '') = $1
		from pg_settings where context not in ('internal', 'postmaster')`, r.AdoptedPath())
	if err != nil {
		return nil, err
	}
	free := map[string]bool{}
	for _, row := range rows {
		free[row.Text(0)] = row.Bool(1)
	}
	kept := []pgconf.Setting{}
	for _, s := range pgconf.DefaultSettings() {
		if free[s.Name] {
			kept = append(kept, s)
		}
	}
	for name, value := range ch.Cfg.Settings {
		if _, reloads := free[strings.ToLower(name)]; reloads {
			kept = append(kept, pgconf.Setting{Name: name, Value: value})
		}
	}
	slices.SortStableFunc(kept, func(a, b pgconf.Setting) int { return strings.Compare(a.Name, b.Name) })
	return kept, nil
}

// AdoptionWarnings returns the warnings for a server that the agent controls but did not start, or has taken over from
// another failover manager.
func (ch *Checker) AdoptionWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	var all []engine.Warning
	if r.Governed() && ch.HasGate() && len(ListFormerManagers(ch.Instance)) > 0 { // Otherwise see TakeoverWarnings.
		all = FindManagerConflict(ch.Instance).Warnings()
	}
	if !r.Adopted.Load() {
		return all, nil
	}
	rows, err := ask(ctx, `select current_setting('wal_log_hints') = 'off' and
		current_setting('data_checksums') = 'off'`)
	if err != nil {
		return nil, err
	}
	if rows[0].Bool(0) {
		all = append(all, warning.RewindUnavailable.With(
			"adopted without data checksums or wal_log_hints: after a failure it must be cloned, not rewound",
			"switch over or restart when convenient: the agent starts the server with wal_log_hints on"))
	}
	return all, nil
}

// SlotsLost explains what a failover does to logical slots.
func SlotsLost(names string) string {
	return "logical slots (" + names + ") stay behind at a failover or switchover: their subscribers must recreate " +
		"them on the new primary and resynchronize"
}
