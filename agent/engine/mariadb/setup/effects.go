//go:build linux

package setup

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// Effects describes what joining a pair will change on this host.
func Effects(ctx context.Context, c conf.Config) []string {
	list, err := listEffects(ctx, c)
	if err != nil {
		list = append(list, "further changes could not be determined: "+engine.OneLine(err.Error()))
	}
	return list
}

func listEffects(ctx context.Context, c conf.Config) (list []string, err error) {
	in, err := instance.New(c)
	if err != nil {
		return nil, err
	}
	l, errLayout := in.ReadLayout(ctx)
	gate, include, errGate := in.GateFile()
	retention, errRetention := in.ReadRetention(ctx)
	if err := cmp.Or(errLayout, errGate, errRetention); err != nil {
		return nil, err
	}
	var settings []string
	for _, s := range append(conf.UnlessSet(conf.DefaultSettings(), l.Options), conf.FixedSettings()...) {
		if !conf.SameValue(l.Options[s.Name], s.Value) {
			settings = append(settings, s.Name+"="+s.Value)
		}
	}
	list = append(list, gate+" sets "+strings.Join(append(settings, "rpl_semi_sync_master_enabled=ON"), ", "),
		"the agent controls server_id, report_host, report_port, skip_networking and sync_relay_log",
		"the database "+sqlconn.Schema+" and the account "+c.ReplicationUser+" are created, and so is "+
			in.Path(instance.MetaFile))
	if retention.SetByAgent {
		list = append(list, "the binlog that the pair needs expires after ten days, unless the primary's is kept longer")
	}
	if include != "" {
		list = append(list, in.MainFile()+" gets the line: "+include)
	}
	if !conf.DecidesTLS(l.Options) {
		list = append(list, "from the next start on, the server offers TLS with a certificate in "+c.DataDir+agentfile.TLS)
	}
	if was, next := cmp.Or(l.Options["bind_address"], "*"), cmp.Or(in.BindAddress(ctx, l.Options), "*"); was != next {
		list = append(list, "at the next start, bind_address changes from "+was+" to "+next)
	}
	if in.OwnLog(l.Options) == "" {
		list = append(list, "from the next start on, the server logs to "+in.LogFile())
	}
	server := in.UnitQuery(ctx)
	units, errUnits := systemd.FindDatabaseUnit(ctx, server)
	for _, name := range units {
		list = append(list, name+" gets drop-ins, so that only the agent starts and restarts the server")
	}
	if server.PID == 0 {
		return list, errUnits
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	err = in.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		reason, err := in.RestartReason(ctx, s)
		if reason != "" {
			list = append(list, "as the primary, the server is restarted once, because "+reason)
		}
		return err
	})
	return list, errors.Join(errUnits, err)
}
