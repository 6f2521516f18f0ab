//go:build linux

package drift

import (
	"context"
	"fmt"
	"maps"

	"github.com/witnessd/witnessd/agent/engine/hostdiff"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
)

// Accounts describes the accounts, which replicate unless they are changed with the binlog off.
type Accounts struct {
	ByName map[string]hostdiff.Item `json:"by_name"`
	// They have been so from the GTID position Since until Until.
	Since string `json:"since"`
	Until string `json:"until,omitempty"`
}

// overlaps reports whether two descriptions hold for a common position, so that lag explains no difference.
func (a *Accounts) overlaps(other *Accounts) bool {
	covers := func(until, since string) bool {
		reached, errReached := binlog.ParsePosition(until)
		wanted, errWanted := binlog.ParsePosition(since)
		return until != "" && errReached == nil && errWanted == nil && reached.Covers(wanted)
	}
	return a != nil && other != nil && covers(a.Until, other.Since) && covers(other.Until, a.Since)
}

// accountsSQL returns each account with its login, its global privileges and a checksum of its other grants. The limit
// keeps the description within its size.
const accountsSQL = `select user, host, sum(crc32(granted)) as grants,
		cast(json_remove(priv, '$.version_id', '$.password_last_changed') as char) as login
	from mysql.global_priv left join (
		select user, host, concat(db, select_priv, insert_priv, update_priv, delete_priv, create_priv, drop_priv,
			alter_priv, index_priv, execute_priv) as granted from mysql.db
		union all select user, host, concat(db, table_name, table_priv, column_priv) from mysql.tables_priv
		union all select user, host, role from mysql.roles_mapping
	) grants using (user, host) group by user, host, login order by user, host limit 2000`

// readAccounts describes the accounts, other than those that the agent maintains. last may be nil.
func (d *reading) readAccounts(ctx context.Context, last *Accounts) error {
	if d.key == "" { // Without the ID, a fingerprint could be used for guessing a password.
		return nil
	}
	const positionSQL = "select @@global.gtid_current_pos as position"
	before, err := d.conn.QueryRow(ctx, positionSQL)
	if err != nil {
		return err
	}
	rows, err := d.conn.Query(ctx, bounded+accountsSQL)
	if err != nil {
		return fmt.Errorf("list the accounts: %w", err)
	}
	after, err := d.conn.QueryRow(ctx, positionSQL)
	if err != nil {
		return err
	}
	d.Accounts = &Accounts{ByName: map[string]hostdiff.Item{}, Since: after["position"], Until: before["position"]}
	for _, row := range rows {
		if !(conf.Accounts{Shared: d.inst.Config().ReplicationUser}).Contains(row["user"]) {
			content := hostdiff.Fingerprint(d.key, []byte(row["login"]+row["grants"]))
			d.Accounts.ByName[row["user"]+"@"+row["host"]] = hostdiff.Item{Kind: "account", Content: content}
		}
	}
	if last != nil && maps.Equal(last.ByName, d.Accounts.ByName) {
		d.Accounts.Since = last.Since
	}
	return nil
}
