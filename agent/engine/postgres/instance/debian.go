//go:build linux

package instance

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/systemd"
)

// Debian also starts and stops clusters, through pg_ctlcluster, package scripts and postgresql@VERSION-NAME. The
// restart gate makes such a start a standby, and such a stop is reported as a manual stop. start.conf controls the
// start at boot, and the doctor sets it to manual.

// BootNote marks the start.conf line that the doctor changed.
const BootNote = " # witness-agent starts it; it was auto"

// StartAtBoot restores Debian's automatic start at boot when the agent stops managing the server.
func (in *Instance) StartAtBoot(ctx context.Context) {
	if _, _, ok := in.DebianCluster(); !ok {
		return
	}
	dir := filepath.Dir(in.Cfg.ConfigFile)
	name := filepath.Join(dir, "start.conf")
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return // Equivalent to auto.
	}
	changed := strings.ReplaceAll(string(text), "manual"+BootNote, "auto")
	if err == nil && changed != string(text) {
		err = dbuser.Rewrite(name, []byte(changed), in.User)
	}
	switch {
	case err != nil:
		in.Log.WarnContext(ctx, "the server may not start at boot; write auto into Debian's start.conf",
			slog.String("file", name), slog.Any("error", err))
	case StartMode(changed) != "auto":
		in.Log.WarnContext(ctx, "the server will not start at boot; to change that, write auto into Debian's start.conf",
			slog.String("file", name), slog.String("says", StartMode(changed)))
	}
}

// DebianCluster derives a Debian cluster's version and name from the configuration's path. ok is false for other
// instances.
func (in *Instance) DebianCluster() (version, cluster string, ok bool) {
	parts := strings.Split(in.Cfg.ConfigFile, "/") // "", etc, postgresql, VERSION, NAME, postgresql.conf
	if len(parts) != 6 || !strings.HasPrefix(in.Cfg.ConfigFile, "/etc/postgresql/") {
		return "", "", false
	}
	return parts[3], parts[4], true
}

// StartWord returns a start.conf line without its comment, white space and byte-order mark.
func StartWord(line string) string {
	word, _, _ := strings.Cut(strings.TrimPrefix(line, "\ufeff"), "#")
	return strings.TrimSpace(word)
}

// StartMode returns the mode in Debian's start.conf, which defaults to auto.
func StartMode(text string) string {
	mode := "auto"
	for line := range strings.Lines(text) {
		if word := StartWord(line); word != "" {
			mode = word
		}
	}
	return mode
}

// DebianOverrides returns the drop-ins for a cluster, named as in 15-main.
//
// postgresql.service only passes commands on to the clusters that systemd has started, so it would report success and
// do nothing. A reload is harmless and is made to work. A stop or restart of a primary is a failover, so both are
// refused; Debian's package scripts tolerate that, and a shutdown of the host is not affected.
//
// The cluster's own unit stays active for an adopted server. When the agent stops that server, systemd runs ExecStop,
// which would fail, or stop the server that the agent has started since. MAINPID is unset by then. It would
// also delete the PID file of the agent's server, without which pg_lsclusters reports the cluster as down.
func DebianOverrides(cluster string) []systemd.Override {
	const ctl = "/usr/bin/pg_ctlcluster --skip-systemctl-redirect "
	return []systemd.Override{{
		Unit: "postgresql.service", Name: "-" + cluster,
		Text: "[Unit]\n" + systemd.OverrideDescription("PostgreSQL") + "RefuseManualStop=yes\n" +
			"[Service]\nExecReload=" + ctl + cluster + " reload\n",
	}, {
		Unit: "postgresql@" + cluster + ".service",
		Text: "[Unit]\n" + systemd.OverrideDescription("PostgreSQL cluster %i") +
			"[Service]\nPIDFile=\n" +
			"ExecStartPre=/bin/sh -c '! " + ctl + "%i status >/dev/null || " +
			"{ echo witness-agent runs this cluster. To restart it, use: witnessctl pair restart PAIR; exit 1; }'\n" +
			"ExecStop=\n" +
			`ExecStop=/bin/sh -c 'test -z "$$MAINPID" || exec ` + ctl + "-m fast %i stop'\n",
	}}
}
