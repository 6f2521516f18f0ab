//go:build linux

package doctor

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

const hbaSQL = `select type, array_to_string(database, ','), array_to_string(user_name, ','),
	coalesce(address, ''), coalesce(netmask, ''), coalesce(auth_method, ''),
	coalesce('line ' || line_number || ': ' || error, '') from pg_hba_file_rules`

func (x *examiner) hbaRules(ctx context.Context) (rules []pgconf.HBARule, wrong string, err error) {
	rows, err := x.query(ctx, hbaSQL)
	for _, row := range rows {
		if row.Text(6) != "" {
			wrong = row.Text(6)
			continue
		}
		rules = append(rules, pgconf.HBARule{
			Kind: row.Text(0), Databases: strings.Split(row.Text(1), ","), Users: strings.Split(row.Text(2), ","),
			Address: row.Text(3), Mask: row.Text(4), Method: row.Text(5),
		})
	}
	return rules, wrong, err
}

var _ engine.OpenLoginLister = (*examiner)(nil)

// ListOpenLogins implements [engine.OpenLoginLister].
func (x *examiner) ListOpenLogins(ctx context.Context) ([]engine.OpenLogin, error) {
	if err := x.connectServer(ctx); err != nil || x.run == nil {
		return nil, cmp.Or(err, errors.New("the server is not running"))
	}
	rules, err := checks.ReadNetworkRules(ctx, x.query)
	if err != nil {
		return nil, err
	}
	return rules.ListOpenLogins()
}

// wantsHBA returns the addresses from which the replication role must be accepted: the partner's, and this host's,
// because a clone may inherit this file.
func (x *examiner) wantsHBA(ctx context.Context, partner string) ([]net.IP, error) {
	theirs, err := sqlconn.AddressesOf(ctx, partner)
	if err != nil {
		return nil, err
	}
	own, err := sqlconn.AddressesOf(ctx, x.Cfg.Advertise)
	if err != nil {
		return nil, err
	}
	var all []net.IP
	for _, ip := range slices.Concat(theirs, own) {
		if !slices.ContainsFunc(all, ip.Equal) {
			all = append(all, ip)
		}
	}
	return all, nil
}

// findAddedPartners returns the other hosts' addresses for which setup or --fix has added rules, provided that all of
// these are admitted. Until the pair exists, nothing else records the partner.
func (x *examiner) findAddedPartners(ctx context.Context, rules []pgconf.HBARule) (added []string) {
	file, errFile := x.readSetting(ctx, "hba_file")
	text, errText := x.ReadConfigFile(file)
	own, err := sqlconn.AddressesOf(ctx, x.Cfg.Advertise)
	if cmp.Or(errFile, errText, err) != nil {
		return nil
	}
	for _, rule := range rules {
		ip := net.ParseIP(rule.Address)
		if ip == nil || !pgconf.HasLine(text, x.ReplicationRule("replication", ip)+" "+HbaMark) {
			continue
		}
		for _, database := range []string{"replication", x.Cfg.Database} {
			if admitted, _ := pgconf.Admits(rules, database, x.Cfg.ReplicationUser, ip); !admitted {
				return nil
			}
		}
		if !slices.ContainsFunc(own, ip.Equal) && !slices.Contains(added, rule.Address) {
			added = append(added, rule.Address)
		}
	}
	return added
}

func (x *examiner) checkHBA(ctx context.Context, partner string) {
	const name = "pg_hba.conf"
	rules, wrong, err := x.hbaRules(ctx)
	if err != nil || wrong != "" {
		x.Bad(name, "correct the line", "%s %v", wrong, err)
		return
	}
	if partner == "" {
		if added := x.findAddedPartners(ctx, rules); len(added) > 0 {
			x.Good(name, "allows %s from %s, as set up; --partner checks another host", x.Cfg.ReplicationUser,
				strings.Join(added, ", "))
			return
		}
		x.Weak(name, "pass --partner", "cannot determine whether it allows the partner: %v", errNoPartner)
		return
	}
	addresses, err := x.wantsHBA(ctx, partner)
	if err != nil {
		x.Bad(name, "correct the partner's name or address, or fix name resolution on this host",
			"cannot resolve the partner: %s",
			firstLine(err))
		return
	}
	for _, ip := range addresses {
		for _, database := range []string{"replication", x.Cfg.Database} {
			admitted, unsure := pgconf.Admits(rules, database, x.Cfg.ReplicationUser, ip)
			switch {
			case admitted:
				continue
			case unsure:
				x.Weak(name, "run the doctor on the partner too: it tries to connect", "cannot determine whether %s may "+
					"connect from %v to %s",
					x.Cfg.ReplicationUser, ip, database)
			default:
				x.Bad(name, "host "+database+" "+x.Cfg.ReplicationUser+" "+ip.String()+" scram-sha-256 (--fix does)",
					"does not allow %s to connect from %v to %s", x.Cfg.ReplicationUser, ip, database)
			}
			return
		}
	}
	x.Good(name, "allows %s from both hosts", x.Cfg.ReplicationUser)
}
