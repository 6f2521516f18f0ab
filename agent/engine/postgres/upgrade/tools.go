//go:build linux

package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// marker is in the environment of the job's tools and their children, by which a restarted agent finds them.
func (j *job) marker() string { return "WITNESS_UPGRADE=" + j.workDir() }

// runTool runs one of the new version's binaries in the work directory.
func (j *job) runTool(ctx context.Context, program string, args ...string) (output string, err error) {
	runtime.LockOSThread() // Pdeathsig is tied to the thread that started the child.
	defer runtime.UnlockOSThread()
	cmd := j.next.Command(ctx, program, args...)
	var out bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = j.workDir(), append(cmd.Env, j.marker()), &out, &out
	if err = proc.RunAtNormalPriority(cmd); err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return out.String(), err
}

const (
	// stopTimeout is how long pg_upgrade's servers get to shut down, and then again to exit after SIGKILL.
	stopTimeout      = 30 * time.Second
	stopPollInterval = 20 * time.Millisecond
)

// stopTools terminates what an interrupted initdb or pg_upgrade has left running. Servers get a fast shutdown, because
// pg_upgrade refuses an old cluster that has crashed.
func (j *job) stopTools(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*stopTimeout)
	defer cancel()
	for began := clock.Now(); ; {
		left := 0
		for _, dir := range glob("/proc", "[0-9]*") {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			p, err := process.Read(pid)
			if err != nil || p.Dead() {
				continue
			}
			// A server's processes overwrite their environment with their title.
			server := postmaster.InDataDir(pid, j.stagingDir()) || (j.Pending() && postmaster.InDataDir(pid, j.savedDir()))
			switch {
			case !server && !j.isMarked(dir):
				continue
			case !server || clock.Since(began) > stopTimeout:
				err = p.Signal(unix.SIGKILL)
			case postmaster.StartedByUpgrade(pid):
				err = p.Signal(unix.SIGINT)
			}
			left++
			if err != nil {
				return err
			}
		}
		if left == 0 {
			return nil
		}
		if err := clock.Sleep(ctx, stopPollInterval); err != nil {
			return fmt.Errorf("wait for %d processes of pg_upgrade to exit: %w", left, err)
		}
	}
}

// isMarked reports whether a process of the server's user, given by its directory in /proc, belongs to the job.
func (j *job) isMarked(proc string) bool {
	if info, err := os.Stat(proc); err != nil || dbuser.Of(info, dbuser.User{}).UID != j.old.User.UID {
		return false
	}
	text, _ := os.ReadFile(proc + "/environ")
	return slices.Contains(strings.Split(string(text), "\x00"), j.marker())
}
