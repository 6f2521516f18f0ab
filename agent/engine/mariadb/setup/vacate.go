//go:build linux

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// stopTimeout bounds the shutdown of a server whose database makes way for a clone.
const stopTimeout = 2 * time.Minute

// CheckEmpty fails if the data directory holds data. Only an administrator can decide that it may go.
func CheckEmpty(c conf.Config) error {
	empty, err := instance.IsEmptyDir(c.DataDir)
	if err != nil || empty || instance.IsVacant(c.DataDir) {
		return err
	}
	return fmt.Errorf("a mirror needs an empty data directory, but %s contains a database. If it is not needed "+
		"(most packages create one), repeat this command with --set-aside, which stops the server and moves the "+
		"database away", c.DataDir)
}

// Vacate prepares the data directory for a clone. Only with force does it stop a server and move its database away.
func Vacate(ctx context.Context, c conf.Config, force, dry bool) (done []engine.Fix, err error) {
	if err := CheckEmpty(c); err == nil || !force {
		return nil, err
	}
	in, err := instance.New(c)
	if err != nil {
		return nil, err
	}
	l, errLayout := in.ReadLayout(ctx)
	running, errRunning := instance.FindServers(l.DataDir)
	if err := cmp.Or(errLayout, errRunning, in.CheckData(), in.CheckCloneTarget(l)); err != nil {
		return nil, err
	}
	// A clean shutdown would also complete the commits that wait for its mirror.
	if len(running) > 0 && in.ReadMeta().Role == instance.WasPrimary {
		return nil, fmt.Errorf("the server on %s is or was a pair's primary; if this is the right host and its data is "+
			"not needed, stop the server, then repeat this command", l.DataDir)
	}
	for _, p := range running {
		if !dry {
			if err := stopServer(ctx, in, p); err != nil {
				return done, err
			}
		}
		done = append(done, engine.Fix{What: "stop the server", How: fmt.Sprintf("a clean shutdown of process %d", p.PID)})
	}
	aside := l.DataDir + datadir.BeforeSetupInfix + datadir.Timestamp()
	fix := engine.Fix{What: "move the database away, keeping links and other files", How: "to " + aside}
	if dry {
		fix.How += "; its files on other disks are saved there under the same suffix"
		return append(done, fix), nil
	}
	saved, err := l.Vacate(ctx, aside)
	if err != nil {
		return done, fmt.Errorf("move the database away: %w", err)
	}
	engine.RecordUndo(ctx, func(context.Context) error { return l.UndoVacate(aside) })
	fix.How = strings.Join(append([]string{fix.How}, saved...), ", ")
	return append(done, fix), nil
}

// stopServer stops a server by its unit, which might otherwise restart it, or else by a signal.
func stopServer(ctx context.Context, in *instance.Instance, p process.Process) error {
	units, errUnits := systemd.FindDatabaseUnit(ctx, systemd.Server{PID: p.PID})
	command, errCommand := instance.CommandLine(p.PID)
	environment, errEnvironment := dbuser.ProcessEnvironment(p.PID)
	err := cmp.Or(errUnits, errCommand, errEnvironment)
	if err == nil && len(units) > 0 {
		err = runSystemctl(ctx, "stop", units[0])
	} else if err == nil {
		err = errors.Join(p.Signal(unix.SIGTERM), process.AwaitExit([]process.Process{p}, stopTimeout))
	}
	left, errLeft := instance.FindServers(in.Config().DataDir)
	if err = cmp.Or(err, errLeft); err != nil {
		return fmt.Errorf("stop the server: %w", err)
	}
	if len(left) > 0 {
		return fmt.Errorf("process %d still serves %s; stop it, then repeat this command", left[0].PID, in.Config().DataDir)
	}
	engine.RecordUndo(ctx, func(ctx context.Context) error {
		if len(units) > 0 {
			return runSystemctl(ctx, "start", units[0])
		}
		cmd, err := in.Command(context.WithoutCancel(ctx), instance.ServerProgram, command[1:]...)
		if err != nil {
			return err
		}
		cmd.Env = in.User().EnvironmentWith(environment)
		cmd.SysProcAttr.Setpgid = false
		cmd.SysProcAttr.Setsid = true
		return cmd.Start()
	})
	return nil
}

func runSystemctl(ctx context.Context, verb, name string) error {
	if _, err := exec.CommandContext(ctx, "systemctl", verb, name).Output(); err != nil {
		return fmt.Errorf("systemctl %s %s: %w", verb, name, instance.ToolError(err))
	}
	return nil
}
