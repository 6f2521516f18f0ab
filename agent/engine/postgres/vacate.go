//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/doctor"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/setup"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// Vacate prepares a future mirror for its clone by moving the existing cluster aside, provided that it has no user
// data. With all, it moves any cluster, which stays beside the data directory until an operator deletes it. It first
// fixes the configuration files outside the data directory, so that they admit the partner (host:port) and suit a
// primary.
//
// It never touches a standby or an instance that an agent manages.
func Vacate(ctx context.Context, cfg Config, partner string, all bool) ([]engine.Fix, error) {
	return (&vacater{partner: partner, all: all}).runOn(ctx, cfg)
}

// PlanVacate returns the changes or the refusal of Vacate, and changes nothing.
func PlanVacate(ctx context.Context, cfg Config, partner string, all bool) ([]engine.Fix, error) {
	return (&vacater{partner: partner, all: all, dry: true}).runOn(ctx, cfg)
}

func (v *vacater) runOn(ctx context.Context, cfg Config) ([]engine.Fix, error) {
	e, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer e.Close()
	v.Engine = e
	err = e.runExclusive(ctx, "make room for the mirror in "+e.cfg.DataDir, v.vacate)
	return v.done, err
}

type vacater struct {
	*Engine
	run     *postmaster.Run // the server, if it is running
	standby bool            // it is in recovery
	partner string
	all     bool
	dry     bool
	done    []engine.Fix
}

func (v *vacater) vacate(ctx context.Context) error {
	if err := checks.CheckTakeover(v.inst); err != nil {
		return err
	}
	switch data, why := v.inst.Data(); {
	case data == engine.DataEmpty:
		return nil
	case data != engine.DataPresent:
		return errors.New(why)
	case filesys.Exists(v.inst.Path(pgconf.AgentDir)):
		return errors.New("an agent has managed this cluster, so it is left unchanged. To pair it again, repeat the " +
			"command without --mirror: the new pair makes it the mirror. To make it an ordinary database, see " +
			"witness-agent free")
	}
	if mount, err := datadir.IsMountPoint(v.cfg.DataDir); err != nil {
		return err
	} else if mount {
		return errors.New("it is a mount point, so a clone cannot replace it. Set data_dir to a subdirectory")
	}
	r, err := v.currentRun()
	if err != nil {
		return err
	}
	if r != nil {
		v.run = r
		v.standby, err = v.actionConn.InRecovery(ctx, r)
		if err != nil {
			return err
		}
		if v.standby {
			return nil // Possibly the partner's standby; the agent checks that.
		}
	}
	proved, err := v.proveEmpty(ctx)
	if err != nil {
		return err
	}
	if r != nil && !v.dry {
		v.recordStart(ctx)
	}
	v.done = doctor.PrepareForClone(ctx, v.inst, v.actionConn, r, v.partner, v.dry)
	if r == nil && v.cfg.ConfigFile != "" { // Only a running server shows what the files that outlast the clone lack.
		v.done = append(v.done, engine.Fix{
			What: "skip pg_hba.conf and the settings, because the server is stopped: once the pair exists, run " +
				"witness-agent doctor --fix here",
			How: "nothing",
		})
	}
	if v.dry {
		v.done = append(v.done, engine.Fix{
			What: "stop the server, and move the cluster to " + v.cfg.DataDir + datadir.BeforeSetupInfix + "TIME",
			How: "an empty directory takes its place, and " + v.cfg.DataDir + hostfiles.OwnFilesSuffix +
				" keeps this host's files until the clone",
		})
		return nil
	}
	engine.RecordUndo(ctx, func(context.Context) error { return v.dropSavedOwnFiles() })
	if err := hostfiles.SaveForFirstClone(v.inst); err != nil {
		return err
	}
	sockets := v.inst.ReadSocketDirs()
	if r != nil {
		if err := v.stopServer(ctx, r); err != nil {
			return err
		}
	}
	if err := v.setAside(ctx, proved); err != nil {
		return err
	}
	return v.inst.RestoreSocketDirs(sockets)
}

// recordStart lets a failed setup start the running server again, in the way it was started.
func (v *vacater) recordStart(ctx context.Context) {
	units, _ := systemd.FindDatabaseUnit(ctx, systemd.Server{PID: v.run.PID}) // Without an answer, pg_ctl starts it.
	environment, _ := dbuser.ProcessEnvironment(v.run.PID)
	log := cmp.Or(postmaster.FindStderr(v.cfg.DataDir), v.cfg.LogFile)
	engine.RecordUndo(ctx, func(ctx context.Context) error {
		if pid := postmaster.FindPID(v.cfg.DataDir); pid != 0 {
			return unix.Kill(pid, unix.SIGHUP) // It was not stopped, and has loaded the files that are now reverted.
		}
		output, err := v.user.OpenLog(log)
		if err != nil {
			return err
		}
		defer output.Close()
		cmd := v.inst.Command(ctx, "pg_ctl", "restart", "--silent", "-D", v.cfg.DataDir) // It repeats the arguments.
		cmd.Env = v.user.EnvironmentWith(environment)
		cmd.SysProcAttr.Pdeathsig = 0
		if len(units) > 0 {
			cmd = exec.CommandContext(ctx, "systemctl", "restart", units[0])
		}
		cmd.Stdout = output
		cmd.Stderr = output
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("start the server again: %s: %w; see %s", cmd, err, log)
		}
		return nil
	})
}

// moveBack reverts setAside. It fails if the data directory is no longer empty.
func (v *vacater) moveBack(aside string, tablespaces map[string]string) error {
	moved, err := instance.OwnTablespaces(aside)
	for oid, target := range tablespaces {
		if err == nil && moved[oid] != target {
			if err = datadir.Rename(moved[oid], target); err == nil {
				err = v.relinkTablespace(aside, oid, target)
			}
		}
	}
	return cmp.Or(err, datadir.Rename(aside, v.cfg.DataDir))
}

// proveEmpty returns an error if the cluster may contain user data, unless all is set.
func (v *vacater) proveEmpty(ctx context.Context) (proved bool, err error) {
	const do = "if it is not needed, pass --set-aside to move it to a sibling directory"
	if v.run == nil {
		if v.all {
			return false, nil
		}
		return false, errors.New("cannot check it for user data because its server is not running; start it and retry, " +
			"or " + do)
	}
	found, err := setup.ListUserObjects(ctx, v.inst, v.run, v.actionConn.Bind(v.run))
	switch {
	case v.all:
		return err == nil && len(found) == 0, nil
	case err != nil:
		return false, fmt.Errorf("could not check it for user data: %w; %s", err, do)
	case len(found) > 0:
		return false, fmt.Errorf("it contains user data: %s; %s", strings.Join(found, ", "), do)
	}
	return true, nil
}

// setAside moves the stopped cluster to a sibling directory, which only an operator deletes.
func (v *vacater) setAside(ctx context.Context, proved bool) error {
	dir := v.cfg.DataDir
	aside := dir + datadir.BeforeSetupInfix + datadir.Timestamp()
	tablespaces, err := instance.OwnTablespaces(dir)
	if err != nil {
		return err
	}
	err = datadir.Rename(dir, aside)
	if proved && errors.Is(err, unix.EXDEV) {
		err = moveByCopy(ctx, dir, aside)
	}
	if err != nil {
		return err
	}
	engine.RecordUndo(ctx, func(context.Context) error { return v.moveBack(aside, tablespaces) })
	f := follower{Engine: v.Engine}
	f.moveTablespacesAside(ctx, aside)
	if err := hostfiles.MakeDir(dir, aside, v.user); err != nil {
		return fmt.Errorf("create an empty data directory: %w", err)
	}
	what := "move the empty cluster to " + aside
	if !proved {
		what = "move the cluster to " + aside
	}
	v.done = append(v.done, engine.Fix{What: what, How: "its server is stopped"})
	return nil
}

// moveByCopy moves a directory of a container's image, which an overlay file system cannot rename. It is not atomic,
// and so only for a cluster without user data.
func moveByCopy(ctx context.Context, from, to string) error {
	if out, err := exec.CommandContext(context.WithoutCancel(ctx), "mv", "-T", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("move %s to %s: %w: %s", from, to, err, engine.OneLine(string(out)))
	}
	return nil
}
