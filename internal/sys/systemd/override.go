package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// runtimeDir holds units and drop-ins until the next boot. It exists only where systemd runs.
const runtimeDir = "/run/systemd/system"

func hasSystemd() bool {
	_, err := os.Stat(runtimeDir)
	return err == nil
}

// noRestart ends every override. At an automatic restart, systemd 257 checks neither conditions nor RefuseManualStart,
// so it would start a server that the fence has killed. A [Condition] cannot have these lines: it outlives the pair.
const noRestart = "[Service]\nRestart=no\nRestartForceExitStatus=\n"

// Override is a drop-in that a package's unit gets while its database belongs to a pair.
type Override struct {
	Unit string
	Name string // tells apart the instances that share a unit; may be empty
	Text string
}

// RefuseStart returns the override for a unit that would otherwise skip a start or restart and report success.
// systemctl then points to the unit's status, whose first line gives the remedy.
func RefuseStart(name, product string) Override {
	return Override{Unit: name, Text: "[Unit]\n" + OverrideDescription(product) + "RefuseManualStart=yes\n"}
}

// OverrideDescription is the line that tells a reader of "systemctl status" how to restart a paired database.
func OverrideDescription(product string) string {
	return "Description=" + product + ", run by witness-agent; to restart it, use: witnessctl pair restart PAIR\n"
}

// SetOverrides installs or removes overrides, and reloads systemd if that changed a file. Without systemd it does
// nothing. The files are volatile, so none outlives an uninstalled agent for long.
func SetOverrides(ctx context.Context, overrides []Override, install bool) error {
	if !hasSystemd() {
		return nil
	}
	changed, err := writeOverrides(runtimeDir, overrides, install)
	if !changed {
		return err
	}
	if out, failed := exec.CommandContext(ctx, "systemctl", "daemon-reload").CombinedOutput(); failed != nil {
		err = errors.Join(err, fmt.Errorf("systemctl daemon-reload: %w: %s", failed, bytes.TrimSpace(out)))
	}
	for _, o := range overrides {
		// A unit has failed if setup or an earlier release has stopped its server. One that is not loaded is an error here.
		_ = exec.CommandContext(ctx, "systemctl", "reset-failed", o.Unit).Run()
	}
	return err
}

func writeOverrides(dir string, overrides []Override, install bool) (changed bool, err error) {
	for _, o := range overrides {
		name := filepath.Join(dir, o.Unit+".d", "witness-agent-paired"+o.Name+".conf")
		want := "# Written by witness-agent, which removes it when the database leaves its pair.\n" + o.Text + noRestart
		have, unread := os.ReadFile(name)
		switch {
		case install && string(have) != want:
			//nolint:gosec // systemctl reads drop-ins as any user.
			err = errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(want), 0o644))
		case !install && unread == nil:
			err = filesys.Remove(name)
		default:
			continue
		}
		if err != nil {
			return changed, fmt.Errorf("update the drop-in of %s: %w", o.Unit, err)
		}
		changed = true
	}
	return changed, nil
}
