//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
)

var _ engine.OpenLoginLister = (*Engine)(nil)

// networkRulesSQL lists the rules for TCP in their order. PostgreSQL 15 has neither includes nor file_name.
const networkRulesSQL = `select type, array_to_string(database, ','), array_to_string(user_name, ','), address, netmask,
		auth_method, coalesce(to_jsonb(r) ->> 'file_name', current_setting('hba_file')), line_number
	from pg_hba_file_rules r where type <> 'local'`

// ListOpenLogins implements [engine.OpenLoginLister]. PostgreSQL shows the rules of its files, whether or not it has
// loaded them.
func (e *Engine) ListOpenLogins(ctx context.Context) ([]engine.OpenLogin, error) {
	r, err := e.currentRun()
	if err != nil || r == nil {
		return nil, errors.Join(err, errors.New("the server is not running"))
	}
	session := instance.NewSession(e.inst)
	session.Quiet = true
	defer session.Close(ctx)
	rows, err := session.Query(ctx, r, networkRulesSQL)
	if err != nil {
		return nil, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	subnets, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list this host's addresses: %w", err)
	}
	access := pgconf.Access{Subnets: subnets}
	for _, row := range rows {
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
			Name:   fmt.Sprintf("the %s rule in line %s of %s", rule.Method, rows[i].Text(7), rows[i].Text(6)),
			Remedy: "change the rule's method to scram-sha-256, or remove it, and reload PostgreSQL",
			ByName: rule.IsByName(), IsLent: access.LendingTest(i),
		})
	}
	return logins, nil
}
