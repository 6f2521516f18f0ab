//go:build linux

package checks

import (
	"context"
	"fmt"
	"net"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// networkRulesSQL lists the rules for TCP in their order. PostgreSQL 15 has neither includes nor file_name.
const networkRulesSQL = `select type, array_to_string(database, ','), array_to_string(user_name, ','), address, netmask,
		auth_method, coalesce(to_jsonb(r) ->> 'file_name', current_setting('hba_file')), line_number
	from pg_hba_file_rules r where type <> 'local'`

// NetworkRules are the rules for TCP of one version of pg_hba.conf.
type NetworkRules []sqlconn.Row

// ReadNetworkRules returns the rules of the files, whether or not the server has loaded them.
func ReadNetworkRules(ctx context.Context, ask sqlconn.QueryFunc) (NetworkRules, error) {
	rows, err := ask(ctx, networkRulesSQL)
	if err != nil {
		return nil, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	return rows, nil
}

// ListOpenLogins returns the rules that need no password. samenet stands for the subnets that this host has now.
func (rules NetworkRules) ListOpenLogins() ([]engine.OpenLogin, error) {
	subnets, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list this host's addresses: %w", err)
	}
	access := pgconf.Access{Subnets: subnets}
	for _, row := range rules {
		access.Rules = append(access.Rules, pgconf.HBARule{
			Kind: row.Text(0), Databases: strings.Split(row.Text(1), ","), Users: strings.Split(row.Text(2), ","),
			Address: row.Text(3), Mask: row.Text(4), Method: row.Text(5),
		})
	}
	var logins []engine.OpenLogin
	for i, rule := range access.Rules {
		if !rule.IsOpen() {
			continue
		}
		logins = append(logins, engine.OpenLogin{
			Name:   fmt.Sprintf("the %s rule in line %s of %s", rule.Method, rules[i].Text(7), rules[i].Text(6)),
			Remedy: "change the rule's method to scram-sha-256, or remove it, and reload PostgreSQL",
			ByName: rule.IsByName(), MayMatch: access.MatchingTest(i), IsLent: access.LendingTest(i),
		})
	}
	return logins, nil
}
