//go:build linux

package checks

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// FitToAdoptStandby returns the reason why a running standby must be restarted to join the pair, or "". Restarting a
// standby interrupts no writer, so it is adopted only if a reload gives it all the settings that a start would.
func (ch *Checker) FitToAdoptStandby(ctx context.Context, ask sqlconn.QueryFunc) (unfit string, err error) {
	if unfit, err = ch.FitToAdopt(ctx, ask); err != nil || unfit != "" {
		return unfit, err
	}
	rows, err := ask(ctx, `select name, setting, context = 'postmaster', source = 'command line' from pg_settings
		where name <> 'wal_log_hints' or current_setting('data_checksums') = 'off'`)
	if err != nil {
		return "", err
	}
	wanted := map[string]string{pgconf.TriggerFile: ""}
	for _, s := range slices.Concat(pgconf.FixedSettings(), pgconf.RecoverySettings()) {
		wanted[s.Name] = s.Value
	}
	for _, row := range rows {
		name := row.Text(0)
		has := row.Text(1)
		needsRestart := row.Bool(2)
		onCommandLine := row.Bool(3)
		switch want, fixed := wanted[name]; {
		case onCommandLine && pgconf.ControlsRecovery(name):
			return name + " is set on its command line", nil
		case fixed && has != want && (needsRestart || onCommandLine || name == pgconf.TriggerFile):
			return fmt.Sprintf("%s is '%s', and must be '%s'", name, has, want), nil
		}
	}
	return "", nil
}

const (
	// primaryAdoptionTimeout is how long a standby waits for the primary's agent, which acts at about the same time.
	primaryAdoptionTimeout  = 3 * time.Second
	primaryAdoptionInterval = 20 * time.Millisecond
)

// AwaitPrimaryAdoption waits until the primary's commits wait for no standby other than the pair's. Until then they may
// depend on this standby under its former name, and would hang if it were renamed or stopped.
func AwaitPrimaryAdoption(ctx context.Context, up *sqlconn.Upstream) error {
	for began := clock.Now(); ; {
		row, err := sqlconn.Command(ctx, up.Conn, "SHOW synchronous_standby_names", 1)
		if err != nil {
			return fmt.Errorf("read the primary's synchronous_standby_names: %w", err)
		}
		names := row.Text(0)
		if names == pgconf.NotHeld || names == pgconf.HeldForNobody || strings.Contains(names, `"`+pgconf.ReceiverPrefix) {
			return nil
		}
		if clock.Since(began) > primaryAdoptionTimeout || clock.Sleep(ctx, primaryAdoptionInterval) != nil {
			return fmt.Errorf("the primary's commits still wait for %s, so this standby is left as it is until the "+
				"primary's agent has adopted its server", names)
		}
	}
}

// RecoveryOverrideWarnings reports the recovery settings that an adopted standby has loaded from after the agent's
// include. A server that the agent starts has the agent's values on its command line, and those in postgresql.auto.conf
// are reset.
func RecoveryOverrideWarnings(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) ([]engine.Warning, error) {
	if !r.Adopted.Load() {
		return nil, nil
	}
	// The subquery is empty until the adoption has reloaded the server.
	rows, err := ask(ctx, `select name, sourcefile from pg_settings
		where context = 'sighup' and sourcefile <> $1 and sourcefile not like '%/' || $2
			and exists (select from pg_settings where sourcefile = $1)`, r.AdoptedPath(), pgconf.AutoConf)
	var all []engine.Warning
	for _, row := range rows {
		if name := row.Text(0); pgconf.ControlsRecovery(name) && name != pgconf.TriggerFile {
			all = append(all, warning.RecoverySettingOverridden.With(
				name+" in "+row.Text(1)+" overrides the agent's value, and could delay or mislead a promotion",
				"if this lasts, move it before the agent's include and reload the server"))
		}
	}
	return all, err
}
