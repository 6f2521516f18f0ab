//go:build linux

package doctor

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/settings"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// checkNextStart reports what a restart by the agent would change.
func (x *examiner) checkNextStart(ctx context.Context) {
	report := func(name string, found []engine.Warning, err error) {
		if err != nil {
			x.Weak(name, "see the message", "could not be checked: %s", firstLine(err))
		}
		x.reportWarnings(name, found)
	}
	found, err := x.ListenerWarnings(ctx, x.run, x.query)
	report("addresses and sockets", found, err)
	found, err = checks.UpdateWarnings(ctx, x.run, x.query)
	report("updated binaries", found, err)
	missing, err := settings.MissingPreload(x.Instance, func(sql string, args ...string) ([]sqlconn.Row, error) {
		return x.query(ctx, sql, args...)
	})
	const name = "preloaded libraries"
	switch {
	case err != nil:
		report(name, nil, err)
	case missing != "":
		x.Weak(name, "install it, or remove it from the setting, before the server is restarted",
			"the server would not start again: %s names %q, which is not installed", settings.PreloadSetting, missing)
	}
}

// checkInnerDisks finds links and mount points that a clone cannot reproduce.
func (x *examiner) checkInnerDisks() {
	const name = "other disks"
	top, _ := filepath.Glob(filesys.GlobEscape(x.Cfg.DataDir) + "/*") // checkDirectories reports an unreadable one.
	databases, _ := filepath.Glob(filesys.GlobEscape(x.Path("base")) + "/*")
	for _, path := range append(top, databases...) {
		rel := strings.TrimPrefix(path, x.Cfg.DataDir+"/")
		if instance.LinkTarget(path) != "" {
			if rel != "pg_wal" && hostfiles.BelongsToDatabase(rel) {
				x.Weak(name, "move it back; use a tablespace for data on another disk",
					"%s is a link, which pg_basebackup does not follow and a clone does not keep", path)
			}
		} else if info, err := os.Stat(path); err == nil && info.IsDir() {
			if mount, _ := datadir.IsMountPoint(path); mount {
				x.Weak(name, "mount it outside the data directory, and link to it",
					"%s is a mount point, which would stay with the old data after a clone", path)
			}
		}
	}
}
