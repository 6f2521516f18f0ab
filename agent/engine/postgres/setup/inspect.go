//go:build linux

package setup

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
)

// Inspect completes a result of Find with what only the server or its binary knows: the superuser, compiled-in
// defaults, and the settings that come from no file.
func Inspect(ctx context.Context, c instance.Config) (instance.Config, error) {
	valid := c
	valid.Advertise = "localhost:1" // Required, and not used.
	in, err := instance.New(valid, slog.New(slog.DiscardHandler))
	if err != nil {
		return c, err
	}
	pid := postmaster.FindPID(in.Cfg.DataDir)
	if pid == 0 {
		files := in.ConfiguredSettings()
		files[socketSetting], err = in.PlainValue(ctx, socketSetting)
		setListeners(&c, files)
		return c, err
	}
	running, err := querySettings(ctx, in, pid)
	if err != nil {
		return c, err
	}
	c.Superuser = in.Cfg.Superuser
	setConfigFile(&c, running["config_file"])
	files := (&instance.Instance{Cfg: c}).ConfiguredSettings()
	given := readCommandLine(c)
	for _, name := range []string{"listen_addresses", socketSetting} {
		if _, overridden := given[name]; !overridden {
			running[name] = mergeLists(files[name], running[name]) // An edit may await a restart.
		}
	}
	setListeners(&c, running)
	// These default to the directory of -D, for which the agent passes the data directory.
	for name, usual := range map[string]string{"hba_file": "pg_hba.conf", "ident_file": "pg_ident.conf"} {
		if files[name] == "" && !instance.ContainsPath([]string{in.Path(usual)}, running[name]) {
			given[name] = running[name]
		}
	}
	maps.DeleteFunc(given, func(name, value string) bool {
		return name == "pgdata" || files[name] == value || pgconf.ControlsRecovery(name) ||
			slices.Contains(pgconf.ManagedSettings(), name)
	})
	c.Settings = given
	return c, nil
}

// querySettings returns a running server's settings, and sets the instance's superuser to the role that could log in.
// By default, initdb names that role after the account.
func querySettings(ctx context.Context, in *instance.Instance, pid int) (map[string]string, error) {
	r, err := postmaster.NewRun(pid, false, nil)
	if err != nil {
		return nil, err
	}
	defer func() { _ = r.Release() }()
	for _, in.Cfg.Superuser = range slices.Compact([]string{in.Cfg.Superuser, in.User.Name}) {
		session := instance.NewSession(in)
		rows, failed := session.Query(ctx, r,
			"select name, setting from pg_settings where current_setting('is_superuser')::bool")
		session.Close(ctx)
		if len(rows) == 0 {
			err = cmp.Or(err, failed, fmt.Errorf("%s is not a superuser", in.Cfg.Superuser))
			continue
		}
		settings := map[string]string{}
		for _, row := range rows {
			settings[row.Text(0)] = row.Text(1)
		}
		return settings, nil
	}
	return nil, err
}

// mergeLists adds to list the addresses or directories of more that it lacks.
func mergeLists(list, more string) string {
	have := pgconf.SplitList(list)
	if len(have) == 0 || more == "*" {
		return more
	}
	for _, element := range pgconf.SplitList(more) {
		if !slices.Contains(have, "*") && !instance.ContainsPath(have, element) && !slices.Contains(have, element) {
			list += `, "` + strings.ReplaceAll(element, `"`, `""`) + `"`
		}
	}
	return list
}

// ListEffects describes what joining a pair changes on this host.
func ListEffects(ctx context.Context, in *instance.Instance) []string {
	format := func(settings []pgconf.Setting) string {
		return strings.ReplaceAll(strings.TrimSpace(pgconf.Format(settings)), "\n", ", ")
	}
	effects := []string{
		"the agent adds standby.signal and " + pgconf.AgentDir + "/ to " + in.Cfg.DataDir + ", and an include to " +
			cmp.Or(in.IncludeDir(), in.AdminFile()),
		"it controls synchronous_standby_names and the recovery settings, and sets " + format(pgconf.FixedSettings()),
		"unless you set them, it uses " + format(pgconf.DefaultSettings()),
		"it starts the server with " + format(in.ListenSettings()) + ", and standard error in " + in.Cfg.LogFile,
	}
	units, err := in.FindUnits(ctx)
	if version, cluster, ok := in.DebianCluster(); ok {
		for _, o := range instance.DebianOverrides(version + "-" + cluster) {
			units = append(units, o.Unit)
		}
	}
	if len(units) > 0 {
		effects = append(effects, "drop-ins keep "+strings.Join(units, " and ")+" from restarting the server")
	}
	if err != nil {
		effects = append(effects, "it is unknown which other units get a drop-in: "+err.Error())
	}
	return effects
}
