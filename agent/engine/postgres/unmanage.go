//go:build linux

package postgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// LetGo returns a running or stopped primary to its administrator. Call it only when no other host can take over:
// afterwards every start is a primary that acknowledges commits alone. It is idempotent.
//
// A standby or an incomplete data directory keeps its restart gate, because it may lack acknowledged commits. To use
// it anyway, remove the agent's include line, stop the server and delete standby.signal.
//
// Each step is durable before the next, and none loses a transaction. The order minimizes the harm of a crash:
//
//  1. Release commits in the running server.
//  2. Drop the replication slot. If it were left for later, it might stay and retain WAL until the disk is full.
//  3. Remove the include line before the included file, because a missing include prevents a start.
//  4. Remove standby.signal last. Until then any start is a read-only standby, which the agent promotes with a full
//     gate or lets go again. In the other order, a start would be a primary whose commits hang.
//
// Until its next restart the server keeps the agent's command line, including restart_after_crash = off. It also
// keeps witness/run.conf, without which a reload would fail. No later start reads that file.
//
// Later starts use only the administrator's configuration, without the agent's "settings". If needed, three lines are
// prepended so that the server keeps its addresses. The file's own values override them, and the agent logs any
// difference. A stopped server's slot cannot be dropped, and is only logged.
func (e *Engine) LetGo(ctx context.Context) error {
	return e.runExclusive(ctx, "stop managing the server", func(ctx context.Context) error {
		if err := e.stopDeferred(ctx); err != nil {
			return err
		}
		if err := e.replicas.Stop(ctx); err != nil {
			return err
		}
		e.logCountError(e.canceled.Reset())
		e.clearHighWater() // Any later data belongs to another pair, or to none.
		r, primary, err := e.lastRole(ctx)
		if err != nil {
			return err
		}
		if !primary {
			e.log.InfoContext(ctx, "the server is not a primary; nothing was changed")
			return e.dropKeepSlot(ctx)
		}
		if r != nil && r.Governed() {
			if err := e.runRelease(ctx, &attempt{run: r, lettingGo: true}); err != nil {
				return err
			}
		}
		if err := e.dropSlots(ctx, r); err != nil {
			return err
		}
		if err := checks.DropPatroniStandbyNames(e.inst); err != nil {
			return err
		}
		if err := e.removeGate(ctx, r); err != nil {
			return err
		}
		if r != nil && r.Managed {
			err = e.yieldStandbyNames(ctx)
		} else if r != nil {
			err = e.reloadPlain(ctx, r)
		}
		if err != nil {
			return err
		}
		if err := e.inst.RemoveCertificates(); err != nil {
			return fmt.Errorf("remove the agent's certificate: %w", err)
		}
		e.inst.StartAtBoot(ctx)
		e.warnOfNextStart(ctx, r)
		e.log.InfoContext(ctx, "the agent no longer manages the server", slog.Bool("running", r != nil))
		return nil
	})
}

// lastRole returns the running server, if any, and whether the instance is a primary or last ran as one.
func (e *Engine) lastRole(ctx context.Context) (r *postmaster.Run, primary bool, err error) {
	if data, _ := e.inst.Data(); data != engine.DataPresent {
		return nil, false, nil
	}
	if r, err = e.currentRun(); err != nil {
		return nil, false, err
	}
	if r != nil {
		recovering, err := e.actionConn.InRecovery(ctx, r)
		return r, err == nil && !recovering, err
	}
	c, err := e.inst.ReadControl(ctx, e.cfg.DataDir)
	return nil, err == nil && c.LastPrimary() && !filesys.Exists(e.inst.Path("backup_label")), err
}

// dropSlots drops the mirrors' replication slots. An attached mirror holds its slot, and reconnects until the slot is
// gone.
func (e *Engine) dropSlots(ctx context.Context, r *postmaster.Run) error {
	if r == nil {
		found, err := filepath.Glob(filesys.GlobEscape(e.inst.Path("pg_replslot")) + "/witness_*")
		for _, slot := range found {
			e.log.WarnContext(ctx, "a stopped server's slot cannot be dropped and would retain WAL until the disk is full; "+
				"start it and run pg_drop_replication_slot", slog.String("slot", filepath.Base(slot)))
		}
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Second, errors.New("its WAL receiver keeps reconnecting"))
	defer cancel()
	return slots.Drop(ctx, e.actionConn.Bind(r), func(string) bool { return true })
}

// removeGate removes the restart gate; r is the running primary, or nil. Fence interrupts it between steps and then
// reinstalls the gate.
func (e *Engine) removeGate(ctx context.Context, r *postmaster.Run) error {
	first, err := e.listenLines(ctx, r)
	if err != nil {
		return err
	}
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return err
	}
	defer files.Close()
	e.gating.Lock()
	defer e.gating.Unlock()
	for _, step := range e.gateRemovalSteps(files, r, first) {
		if ctx.Err() != nil {
			return fmt.Errorf("remove the restart gate: %w", context.Cause(ctx))
		}
		if err := step(); err != nil {
			return fmt.Errorf("remove the restart gate: %w", err)
		}
	}
	e.mu.Lock()
	e.checked = checkedConfig{} // The cached result assumed the gate.
	e.mu.Unlock()
	return nil
}

// gateRemovalSteps returns the steps of removeGate. LetGo explains their order.
func (e *Engine) gateRemovalSteps(files *dbuser.Files, r *postmaster.Run, first string) []func() error {
	foreign := r != nil && !r.Managed // The command line is not the agent's.
	return []func() error{
		func() error {
			if foreign {
				return nil
			}
			return e.ensureOpts(files)
		},
		func() error {
			// First the lines that the server needs without the agent, then the agent's own.
			err := e.removeInclude(e.inst.AdminFile(), first)
			if err == nil {
				err = e.removeIncludeFile()
			}
			return err
		},
		func() error {
			if e.cfg.ConfigFile == "" {
				return nil
			}
			return e.removeInclude(e.inst.Path("postgresql.conf"), "") // Left over from before config_file was set.
		},
		func() error {
			return errors.Join(files.Remove(pgconf.RestFile), files.Remove(pgconf.AgentDir+"/"+pgconf.CopyNotice))
		},
		func() error {
			if r != nil {
				r.Adopted.Store(false)
			}
			return errors.Join(files.Remove(postmaster.AdoptedFile), files.Remove(postmaster.AdoptedFile+filesys.SpareSuffix),
				files.Remove(pgconf.RunFile+filesys.SpareSuffix))
		},
		func() error {
			if r != nil && r.Managed {
				return nil
			}
			if err := errors.Join(files.Remove(pgconf.RunFile), files.Remove(pgconf.SlotsFile)); err != nil {
				return err
			}
			_ = files.Root.Remove(pgconf.AgentDir) // This fails harmlessly if the directory is not empty.
			return nil
		},
		func() error {
			if current, err := e.currentRun(); err != nil || current != r {
				return errors.Join(errors.New("the server started or exited in the meantime, and may be a standby now"), err)
			}
			return files.Remove(pgconf.StandbySignal)
		},
	}
}

// removeInclude atomically removes the agent's include from a configuration and prepends first. It does nothing if
// there is neither that line nor the agent's include file.
func (e *Engine) removeInclude(name, first string) error {
	text, err := e.inst.ReadConfigFile(name)
	if errors.Is(err, fs.ErrNotExist) && name != e.inst.AdminFile() {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	rest, found := pgconf.WithoutLines(text, pgconf.IncludeLine(pgconf.RestFile),
		pgconf.IncludeLine(e.inst.Path(pgconf.RestFile)))
	if !found && (first == "" || !e.hasIncludeFile()) {
		return nil
	}
	if first != "" {
		rest = append([]byte(first), withoutListen(rest)...)
	}
	if err := dbuser.Rewrite(name, rest, e.user); err != nil {
		return fmt.Errorf("remove the agent's include line from %s (you can also do this manually): %w", name, err)
	}
	return nil
}

// listenNote marks the lines that preserve the server's listen addresses for later starts.
const listenNote = " # witness-agent: where it listened for its pair; what stands below wins"

// withoutListen removes the lines of an earlier LetGo, which would override the new ones above them.
func withoutListen(text []byte) (rest []byte) {
	for line := range bytes.Lines(text) {
		if !strings.HasSuffix(strings.TrimRight(string(line), "\r\n"), listenNote) {
			rest = append(rest, line...)
		}
	}
	return rest
}

// listenLines returns the lines to prepend so that the server keeps its addresses unless the configuration sets others,
// or "".
func (e *Engine) listenLines(ctx context.Context, r *postmaster.Run) (string, error) {
	if r != nil && !r.Managed {
		return "", nil
	}
	other, err := e.listenDifferences(ctx)
	if err != nil || len(other) == 0 {
		return "", err
	}
	var text strings.Builder
	for _, s := range e.inst.ListenSettings() {
		fmt.Fprintf(&text, "%s = %s%s\n", s.Name, pgconf.Quote(s.Value), listenNote)
	}
	return text.String(), nil
}

// listenDifferences returns the listen settings that would differ in a start without the agent.
func (e *Engine) listenDifferences(ctx context.Context) ([]pgconf.Setting, error) {
	var other []pgconf.Setting
	for _, s := range e.inst.ListenSettings() {
		plain, err := e.inst.PlainValue(ctx, s.Name)
		if err != nil {
			return nil, err
		}
		if plain != s.Value {
			other = append(other, pgconf.Setting{Name: s.Name, Value: plain})
		}
	}
	return other, nil
}

// warnOfNextStart logs the settings that will differ at the next start. They are the administrator's, so the agent
// leaves them.
func (e *Engine) warnOfNextStart(ctx context.Context, r *postmaster.Run) {
	var other []pgconf.Setting
	var err error
	if r == nil || r.Managed {
		other, err = e.listenDifferences(ctx)
	}
	if err == nil {
		var names string
		names, err = e.inst.PlainValue(ctx, "synchronous_standby_names")
		if names != pgconf.NotHeld {
			other = append(other, pgconf.Setting{Name: "synchronous_standby_names", Value: names})
		}
	}
	if err != nil {
		e.log.WarnContext(ctx, "could not determine how the server will start without the agent", slog.Any("error", err))
	}
	for _, s := range other {
		e.log.WarnContext(ctx, "the server's own configuration sets a different value, which applies at the next start",
			slog.String("setting", s.Name), slog.String("value", s.Value), slog.String("config", e.inst.AdminFile()))
	}
}

// yieldStandbyNames lets the administrator's configuration override synchronous_standby_names in run.conf, so that the
// next failover manager needs no restart. It does nothing if that would make commits wait at the next reload.
func (e *Engine) yieldStandbyNames(ctx context.Context) error {
	const name = "synchronous_standby_names"
	if names, err := e.inst.PlainValue(ctx, name); err != nil || names != pgconf.NotHeld {
		return nil //nolint:nilerr // warnOfNextStart logs both.
	}
	return e.editRunFile(func(text string) string { return name + " = ''\n" + pgconf.WithoutSetting(text, name) })
}

// reloadPlain reloads a server that the agent did not start, which releases the commits that rest.conf held.
func (e *Engine) reloadPlain(ctx context.Context, r *postmaster.Run) error {
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Second, sqlconn.ErrNotTaken)
	defer cancel()
	if err := r.Send(unix.SIGHUP); err != nil {
		return err
	}
	for {
		held, err := e.standbyNames(ctx, r)
		if err != nil || held != pgconf.HeldForNobody {
			return err
		}
		if err := postmaster.Pause(ctx); err != nil {
			return fmt.Errorf("release commits: %w", err)
		}
	}
}
