package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
)

// This file has what an operator does on a machine, without witnessctl.

// runAgentCommand runs a command of witness-agent on the host. An error includes what it printed.
func (h *Host) runAgentCommand(ctx context.Context, input string, args ...string) error {
	p := h.agentProgram(args...)
	line := slices.Concat(p.before, []string{p.path}, p.args)
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Stdin, cmd.Env = strings.NewReader(input), append(os.Environ(), p.env...)
	return h.space.runInside(func() error {
		out, err := cmd.CombinedOutput()
		if h.fleet.ScanOutput(h.Name, out); err != nil {
			return fmt.Errorf("witness-agent %s on %s: %w: %s", args[0], h.Name, err, out)
		}
		return nil
	})
}

// BreakGlass makes the host accept writes without the witness. off names its partner and all spares.
func (h *Host) BreakGlass(ctx context.Context, off ...string) error {
	return h.runAgentCommand(ctx, "", "break-glass", "--config", h.config, "--host-off", strings.Join(off, ","))
}

// Enroll obtains a second certificate for the host. Its agent keeps using the first.
func (h *Host) Enroll(ctx context.Context, token string) error {
	text, errRead := os.ReadFile(h.config)
	dir, err := os.MkdirTemp(h.fleet.dir, "enroll")
	if err = errors.Join(errRead, err); err != nil {
		return err
	}
	config, usual := filepath.Join(dir, "agent.yaml"), filepath.Join(h.fleet.certs.dir, "hosts", h.Name)
	if err := os.WriteFile(config, []byte(strings.ReplaceAll(string(text), usual, dir)), 0o600); err != nil {
		return err
	}
	return h.runAgentCommand(ctx, token+"\n", "enroll", "--config", config)
}

// AgeCertificate installs a certificate that the agent must renew when it starts.
func (h *Host) AgeCertificate() error {
	certs := h.fleet.certs
	_, err := certs.issueAt(identity.Identity{Kind: identity.Host, Name: h.Name}, time.Now().Add(-certs.lifetime/6*5))
	return err
}

// DeleteEpochFile deletes the epoch file of a host without power.
func (h *Host) DeleteEpochFile() error { return os.Remove(filepath.Join(h.stateDir(), "db.epoch")) }

// SyncDisk flushes the host's data disk, if it has one. The lab creates the first database without syncing it, so an
// early disk fault would leave empty files.
func (h *Host) SyncDisk() error {
	if h.disk == nil {
		return nil
	}
	return run("sync", "--file-system", h.disk.at)
}

// HasRebooted reports whether the host has its own mount namespace, in which it sees no disk that is mounted later.
func (h *Host) HasRebooted() bool { return h.rebooted }

// IsServerRunning is HasServer, but in a namespace it is not misled by a PID file that a crash has left.
func (h *Host) IsServerRunning() bool {
	pid, err := h.engine.serverPID()
	return err == nil && (h.space == nil || slices.Contains(h.space.listPIDs(), pid))
}

// HoldReplay keeps a standby from applying what it receives, as a backup does, until release or its next start.
func (h *Host) HoldReplay(ctx context.Context) (release func(), err error) {
	k, ok := h.engine.(*mariadbKit)
	if !ok {
		postgres, err := h.requirePostgres()
		if err == nil {
			_, err = h.SQL(ctx, "select pg_wal_replay_pause()")
		}
		return func() { postgres.resumeReplay(ctx) }, err
	}
	backup := exec.CommandContext(ctx, filepath.Join(k.base, "bin", "mariadb"), "--no-defaults", "--skip-reconnect",
		"--socket="+k.socketPath(), "--init-command=IF @@read_only THEN FLUSH TABLES WITH READ LOCK; END IF")
	if _, err = backup.StdinPipe(); err == nil { // it waits for input
		err = h.space.runInside(backup.Start)
	}
	return func() { _, _ = backup.Process.Kill(), backup.Wait() }, err
}

// Empty deletes the data of a node that is not running. After its next start it waits for `node add`.
func (n *Node) Empty() error {
	raw, err := os.ReadFile(n.config)
	if err != nil {
		return err
	}
	config, _, founder := strings.Cut(string(raw), "\nnodes:\n")
	if founder {
		for _, address := range []string{n.Raft, n.API} {
			config = strings.Replace(config, strconv.Quote(address), fmt.Sprintf("%q, advertise: %[1]q", address), 1)
		}
		config += "\n"
	}
	return errors.Join(os.RemoveAll(filepath.Join(n.dir, "data")), os.WriteFile(n.config, []byte(config), 0o600),
		n.system.sync())
}
