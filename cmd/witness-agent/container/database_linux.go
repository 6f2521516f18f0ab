package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// database does what a machine leaves to the database's package: it runs the server after its pair was removed, and
// rotates the server's log.
type database struct {
	image    image
	instance config.Instance
	store    state.Store
}

func openDatabase(c config.Config) (database, error) {
	img, err := findImage()
	if err != nil {
		return database{}, err
	}
	if len(c.Instances) != 1 || c.Instances[0].Spec().Setup == nil {
		return database{}, fmt.Errorf("%s must have one instance, of this image's database", c.File)
	}
	return database{image: img, instance: c.Instances[0], store: state.In(c.StateDir, c.RunDir)}, nil
}

func (d database) dataDir() string { return d.instance.Spec().CurrentDataDir() }

// isUnpaired reports whether no pair has claimed the database. One that is still forming has not, and may never.
func (d database) isUnpaired() bool {
	file, _, err := d.store.Epoch(d.instance.Name).Load()
	return err == nil && file.Epoch == 0
}

// isUnmanaged reports whether the database is an ordinary one, which may accept writes without a lease. The agent must
// have recorded that and forgotten the pair, and the data must agree.
func (d database) isUnmanaged() bool {
	if !d.store.Unmanaged(d.instance.Name).Exists() || !d.isUnpaired() {
		return false
	}
	has := func(name string) bool { return filesys.MayExist(filepath.Join(d.dataDir(), name)) }
	return has(d.image.dataMarker()) && !has(d.image.gateMarker())
}

const (
	maintenanceInterval = time.Second
	// serverRestartDelay keeps a server that cannot start from flooding the log.
	serverRestartDelay = 5 * time.Second
)

// maintain rotates the log and restarts an unmanaged server, until ctx ends.
func (d database) maintain(ctx context.Context, pairs pairFinder, log io.Writer) {
	var started time.Time
	logged := ""
	for {
		err := rotateLog(d.instance.Spec().DataDir+".log", maxLogSize)
		if clock.Since(started) > serverRestartDelay && d.isUnmanaged() && d.findServer() == 0 {
			err = errors.Join(err, d.startUnmanaged(ctx, pairs, log))
			started = clock.Now()
		}
		if err != nil && err.Error() != logged {
			logged = err.Error()
			printLine(log, "%v", err)
		}
		if clock.Sleep(ctx, maintenanceInterval) != nil {
			return
		}
	}
}

// startUnmanaged starts a server that logs to the container's log, as in the official image. The supervisor reaps it.
func (d database) startUnmanaged(ctx context.Context, pairs pairFinder, log io.Writer) error {
	evidence, unanswered := pairs.findPair(ctx)
	switch {
	case evidence != "":
		return errors.New("the database waits for its role, because the volume may be an old backup: " + evidence)
	case ctx.Err() != nil || !d.isUnmanaged(): // The agent may have joined a pair meanwhile.
		return ctx.Err()
	case unanswered != nil: // An ordinary database must not depend on a witness or a partner.
		printLine(log, "assuming that no new pair was created: %s", engine.OneLine(unanswered.Error()))
	}
	printLine(log, "starting the database without failover, because its pair was removed")
	s, err := newServer(d.image, d.dataDir(), os.Stderr)
	if err != nil {
		return err
	}
	cmd := s.command(context.WithoutCancel(ctx), d.image.serverCommand(s.dataDir)...)
	cmd.Dir = s.dataDir
	cmd.SysProcAttr.Setsid = true
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the database: %w", err)
	}
	return cmd.Process.Release()
}

// ping succeeds if the server accepts connections.
func (d database) ping(ctx context.Context) error {
	s, err := newServer(d.image, d.dataDir(), io.Discard)
	if err != nil {
		return err
	}
	return s.run(ctx, "", d.image.pingCommand()...)
}

// stopUnpaired shuts down a server that the agent has left running because it is in no pair. A pair's server is killed
// with the container instead: a shutdown could confirm commits that still wait for the mirror.
func (d database) stopUnpaired(log io.Writer) {
	unpaired := d.isUnpaired() || d.store.Unmanaged(d.instance.Name).Exists()
	if !unpaired || d.findServer() == 0 {
		return
	}
	printLine(log, "stopping the database, which is in no pair")
	// A server that is just starting may miss a signal. The container's runtime limits the wait.
	for pid := d.findServer(); pid != 0; pid = d.findServer() {
		_ = unix.Kill(pid, d.image.stopSignal()) // It may have exited meanwhile.
		time.Sleep(pingInterval)
	}
}

// findServer returns the ID of the server's main process, or 0. A PID file would not do, because each start of a
// container uses the same IDs.
func (d database) findServer() int {
	dir, err := os.Stat(d.dataDir())
	if err != nil {
		return 0
	}
	name := d.image.serverCommand("")[0]
	parents := map[int]int{}
	processes, _ := procfs.AllProcs() // Without /proc, no server is found.
	for _, p := range processes {
		stat, err := p.Stat()
		if err != nil || stat.Comm != name {
			continue
		}
		if cwd, err := os.Stat("/proc/" + strconv.Itoa(p.PID) + "/cwd"); err == nil && os.SameFile(cwd, dir) {
			parents[p.PID] = stat.PPID
		}
	}
	for pid, parent := range parents {
		if _, isWorker := parents[parent]; !isWorker {
			return pid
		}
	}
	return 0
}
