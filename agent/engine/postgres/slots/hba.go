//go:build linux

package slots

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// lookupTimeout bounds the DNS lookup of one host.
const lookupTimeout = time.Second

// updateRules makes pg_hba.conf admit the replication role from these hosts, and removes the rules that it added for
// others. New rules are appended, so the administrator's take precedence.
func (k *Keeper) updateRules(ctx context.Context, ask sqlconn.QueryFunc, hosts []member) error {
	// As the doctor requires, because a clone may inherit the file.
	hosts = append(slices.Clip(hosts), member{host: "this host", address: k.inst.Cfg.Advertise})
	addresses, unresolved := resolveHosts(ctx, hosts)
	k.inst.HBALock.Lock()
	defer k.inst.HBALock.Unlock()
	rows, err := ask(ctx, "select current_setting('hba_file')")
	if err != nil {
		return err
	}
	file := rows[0].Text(0)
	var text []byte
	// As the instance's user, who could have replaced the file with a link.
	if err := k.inst.User.Do(func() (err error) { text, err = os.ReadFile(file); return err }); err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	rules, err := readOtherRules(ctx, ask, file, lines)
	if err != nil {
		return err
	}
	var wanted []string
	for _, m := range hosts {
		wanted = append(wanted, k.linesFor(m.host, addresses[m.host], rules, lines)...)
	}
	next := slices.DeleteFunc(slices.Clone(lines), func(line string) bool {
		return strings.Contains(line, pgconf.HostMark) && !slices.Contains(wanted, line)
	})
	for _, line := range wanted {
		if !slices.Contains(next, line) {
			next = append(next, line)
		}
	}
	if !slices.Equal(next, lines) {
		k.rulesLoaded = false
		if err := dbuser.Rewrite(file, []byte(strings.Join(next, "\n")+"\n"), k.inst.User); err != nil {
			return err
		}
		k.inst.Log.InfoContext(ctx, "pg_hba.conf rules for the pair's hosts updated", slog.String("file", file),
			slog.Any("rules", wanted))
	} else if k.rulesLoaded || len(wanted) == 0 {
		return unresolved
	}
	// An earlier round, or an earlier agent, may have written the file and then failed.
	err = sqlconn.ReloadAndWait(ctx, func(sql string, args ...string) ([]sqlconn.Row, error) {
		return ask(ctx, sql, args...)
	})
	k.rulesLoaded = err == nil
	return errors.Join(unresolved, err)
}

// resolveHosts returns the addresses of the hosts that have any, even with an error.
func resolveHosts(ctx context.Context, hosts []member) (addresses map[string][]net.IP, unresolved error) {
	addresses = map[string][]net.IP{}
	for _, m := range hosts {
		if m.address == "" {
			continue // Its agent has not reported yet.
		}
		lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
		found, err := sqlconn.AddressesOf(lookup, m.address)
		cancel()
		addresses[m.host] = found
		if err != nil {
			// Without the cause, whose text changes with every attempt.
			unresolved = fmt.Errorf("the address of %s, %s, cannot be resolved", m.host, m.address)
		}
	}
	return addresses, unresolved
}

// linesFor returns the lines that a host needs beside the other rules. While its addresses are unknown, it keeps the
// lines that it has.
func (k *Keeper) linesFor(host string, addresses []net.IP, rules []pgconf.HBARule, lines []string) (wanted []string) {
	mark := " " + pgconf.HostMark + strconv.Quote(host)
	if len(addresses) == 0 {
		return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.HasSuffix(line, mark) })
	}
	for _, ip := range addresses {
		for _, database := range []string{"replication", k.inst.Cfg.Database} {
			if admitted, _ := pgconf.Admits(rules, database, k.inst.Cfg.ReplicationUser, ip); !admitted {
				wanted = append(wanted, k.inst.ReplicationRule(database, ip)+mark)
			}
		}
	}
	return wanted
}

// readOtherRules returns the rules that updateRules has not written. lines is the content of file.
func readOtherRules(ctx context.Context, ask sqlconn.QueryFunc, file string, lines []string) ([]pgconf.HBARule, error) {
	// PostgreSQL 15 has neither includes nor file_name.
	rows, err := ask(ctx, `select type, array_to_string(database, ','), array_to_string(user_name, ','), address, netmask,
		auth_method, coalesce(to_jsonb(r) ->> 'file_name', $1), line_number, error from pg_hba_file_rules r`, file)
	var rules []pgconf.HBARule
	for _, row := range rows {
		n := pgconf.WholeNumber(row.Text(7))
		switch {
		case row.Text(6) == file && n > 0 && n <= len(lines) && strings.Contains(lines[n-1], pgconf.HostMark):
		case row[0] == nil: // The server would not load the file.
			return nil, fmt.Errorf("%s, line %d: %s", row.Text(6), n, row.Text(8))
		default:
			rules = append(rules, pgconf.HBARule{
				Kind: row.Text(0), Databases: strings.Split(row.Text(1), ","), Users: strings.Split(row.Text(2), ","),
				Address: row.Text(3), Mask: row.Text(4), Method: row.Text(5),
			})
		}
	}
	return rules, err
}
