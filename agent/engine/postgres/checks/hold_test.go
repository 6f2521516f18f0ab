//go:build linux

package checks

import (
	"context"
	"os"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

func TestSettings(t *testing.T) {
	mirror := pgconf.HeldFor("witness_sales")
	for _, c := range []struct{ version, commits, want string }{
		{"160010", mirror, ""},
		{"160010", pgconf.NotHeld, ""},
		{"170006", mirror, ""},
		{"180000", pgconf.HeldForNobody, ""},
		{"170007", mirror, "synchronized_standby_slots = 'witness_sales'\n"},
		{"180001", pgconf.HeldForNobody, "synchronized_standby_slots = 'witness_held_for_nobody'\n"},
		{"180001", pgconf.NotHeld, "synchronized_standby_slots = ''\n"},
		{"180001", pgconf.HeldFor("an administrator's standby"), "synchronized_standby_slots = ''\n"},
	} {
		inst := &instance.Instance{Cfg: instance.Config{DataDir: t.TempDir()}}
		if err := os.WriteFile(inst.Path("PG_VERSION"), []byte(c.version[:2]+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		ask := func(context.Context, string, ...string) ([]sqlconn.Row, error) {
			if c.commits == pgconf.NotHeld {
				return nil, sqlconn.ErrRefused
			}
			return []sqlconn.Row{{[]byte(c.version)}}, nil
		}
		got, err := LogicalSettings(t.Context(), inst, &postmaster.Run{}, ask, c.commits)
		if err != nil || pgconf.Format(got) != c.want {
			t.Errorf("%s with %q: got %v, %v, want %q", c.version, c.commits, got, err, c.want)
		}
	}
}
