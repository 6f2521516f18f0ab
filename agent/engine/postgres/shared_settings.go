//go:build linux

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/settings"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/protocol"
)

// sharing applies the configuration that an operator set for both hosts.
type sharing struct {
	engine  *Engine
	session *instance.Session
	applier settings.Applier
}

// Sharing returns a handle for applying shared settings. It is not safe for concurrent use.
func (e *Engine) Sharing() engine.Sharing {
	return &sharing{engine: e, session: instance.NewSession(e.inst), applier: settings.Applier{Inst: e.inst}}
}

// Close drops the connection.
func (s *sharing) Close() {
	//nolint:forbidigo // An interface without a context; the connection is given 100 ms to say goodbye.
	s.session.Close(context.Background())
}

// Apply applies the shared configuration and resets recovery settings. It is called only while the instance is in a
// pair.
func (s *sharing) Apply(ctx context.Context, want *engine.Shared) (state engine.SharedState, err error) {
	r, err := s.engine.currentRun()
	if err == nil && r == nil {
		err = errors.New("the server is not running")
		if want != nil {
			err = errors.Join(err, s.revertSettings(ctx, *want))
		}
	}
	if err != nil {
		return state, fmt.Errorf("apply the pair's settings: %w", err)
	}
	ask := func(sql string, args ...string) ([]sqlconn.Row, error) { return s.session.Query(ctx, r, sql, args...) }
	if err = s.engine.resetRecovery(ctx, r, ask); err != nil {
		return state, fmt.Errorf("reset recovery settings: %w", err)
	}
	if want != nil {
		state.Refused, err = s.applier.Apply(ctx, ask, *want)
		if err != nil {
			return state, fmt.Errorf("apply the pair's settings: %w", err)
		}
		if len(state.Refused) == 0 {
			state.WithoutEffect, err = settings.WithoutEffect(ask, *want)
		}
	}
	if err == nil {
		state.RestartPending, err = sqlconn.Column(ask("select name from pg_settings where pending_restart order by name"))
		// The agent's next start overrides the files for managed settings.
		state.RestartPending = slices.DeleteFunc(state.RestartPending, func(name string) bool {
			return slices.Contains(pgconf.ManagedSettings(), name)
		})
	}
	// Do this rarely: it runs a program and reads every configuration file.
	if err == nil && len(state.RestartPending) > 0 {
		err = s.reportRaised(ctx, want, &state)
	}
	if err != nil {
		return state, fmt.Errorf("read the settings in effect: %w", err)
	}
	if files, _ := process.DeletedFiles(r.PID); len(files) > 0 { // UpdateWarnings reports an error.
		state.RestartPending = append(state.RestartPending, "updated binaries")
	}
	return state, nil
}

// reportRaised corrects the state for the standby limits that are configured lower than the next start will set them.
// A restart is not pending for those, because it would change nothing.
func (s *sharing) reportRaised(ctx context.Context, want *engine.Shared, state *engine.SharedState) error {
	raised, err := s.engine.inst.RaisedSettings(ctx)
	for _, limit := range raised {
		at := slices.Index(state.RestartPending, limit.Name)
		if at < 0 {
			continue
		}
		state.RestartPending = slices.Delete(state.RestartPending, at, at+1)
		isLimit := func(one engine.Setting) bool { return strings.EqualFold(one.Name, limit.Name) }
		if want != nil && slices.ContainsFunc(want.Settings, isLimit) {
			state.WithoutEffect = append(state.WithoutEffect, fmt.Sprintf("%s is %s even after a restart, as WAL replay "+
				"requires; to lower it, see docs/guides/change-settings.md", limit.Name, limit.Value))
		}
	}
	return err
}

// Check implements [engine.SettingsChecker].
func (s *sharing) Check(ctx context.Context, order protocol.SettingsOrder) (protocol.SettingsResult, error) {
	r, err := s.engine.currentRun()
	if err == nil && r == nil {
		err = errors.New("the server is not running")
	}
	if err != nil {
		return protocol.SettingsResult{}, err
	}
	// A session keeps every name of an extension's setting that it has seen, so viewers could fill the server's memory.
	defer func() {
		s.session.Close(ctx)
		s.session = instance.NewSession(s.engine.inst)
	}()
	want := engine.Shared{Logins: order.Rules}
	for _, one := range order.Settings {
		want.Settings = append(want.Settings, engine.Setting(one))
	}
	ask := func(sql string, args ...string) ([]sqlconn.Row, error) { return s.session.Query(ctx, r, sql, args...) }
	return s.applier.Check(ctx, ask, want)
}

// revertSettings updates or removes shared settings in a stopped server's files, because they may be why it does
// not start. New settings wait for a running server that can validate them.
func (s *sharing) revertSettings(ctx context.Context, want engine.Shared) error {
	e := s.engine
	return e.runExclusive(ctx, "revert settings", func(ctx context.Context) error {
		if r, err := e.currentRun(); err != nil || r != nil {
			return err
		}
		mine, err := s.applier.LoadShared()
		if err != nil || len(mine) == 0 {
			return err
		}
		files, err := dbuser.Open(e.cfg.DataDir, e.user)
		if err != nil {
			return err
		}
		defer files.Close()
		text, err := files.Root.ReadFile(pgconf.AutoConf)
		if err != nil {
			return err
		}
		var next []byte
		for line := range bytes.Lines(text) {
			name, _ := pgconf.ParseLine(string(line))
			value, known := mine[name]
			i := slices.IndexFunc(want.Settings, func(one engine.Setting) bool { return strings.EqualFold(one.Name, name) })
			// Whether these two are safe depends on their value, which only a running server checks.
			if !known || (i >= 0 && (name == settings.PreloadSetting || name == settings.ArchiveSetting)) {
				next = append(next, line...)
				continue
			}
			if i >= 0 {
				value = &want.Settings[i].Value
			}
			if value != nil {
				next = append(next, pgconf.Format([]pgconf.Setting{{Name: name, Value: *value}})...)
			}
		}
		if bytes.Equal(next, text) {
			return nil
		}
		e.log.InfoContext(ctx, "updated the shared settings of the stopped server",
			slog.String("file", pgconf.AutoConf))
		return files.Update(pgconf.AutoConf, next, 0o600, true)
	})
}

// choosePreload keeps a library that was set for the pair from preventing the next start.
func (e *Engine) choosePreload(ctx context.Context) {
	e.adopting.Lock() // The check writes postmaster.pid, and must not be taken for a server.
	defer e.adopting.Unlock()
	e.preload = settings.LoadablePreload(ctx, e.inst, e.serverArgs(nil))
}
