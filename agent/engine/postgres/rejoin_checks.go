//go:build linux

package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	// scanFileDelay is the pause after a scan for each file that it visited, which keeps scans at a small, fixed share of
	// one CPU: a new cluster is scanned every 10 s, and a million files every three hours.
	scanFileDelay = 10 * time.Millisecond
	scanTimeout   = 30 * time.Minute
)

// fileScan is a periodic scan of the data. Its result outlasts a restart of the server, so a failover causes no scan.
type fileScan struct {
	poller background.Poller[scanResult]
	last   scanResult
}

type scanResult struct {
	checks.RejoinFiles
	err error
	// Only a full scan measures a clone, and the bytes of saved directories that the clone may delete.
	layout   cloneLayout
	prunable int64
}

// latestScan returns the last result without waiting, and starts the next scan if it is due.
func (e *Engine) latestScan(ctx context.Context, r *postmaster.Run, s *fileScan, full bool) scanResult {
	interval := time.Duration(s.last.Visited) * scanFileDelay
	if s.last.err != nil {
		interval /= 10
	}
	before := s.last
	s.last, _ = s.poller.Latest(ctx, background.Check[scanResult]{
		Interval: interval, Timeout: scanTimeout, StaleTimeout: scanTimeout, Start: e.checkStarter(r.Gone),
		Run: func(ctx context.Context) (result scanResult) {
			result.RejoinFiles, result.err = checks.ScanRejoinFiles(ctx, e.inst, full)
			if full && result.err == nil {
				result.layout, result.prunable, result.err = e.measureClone(ctx)
			}
			if !r.Alive() { // A rejoin may have moved the directory.
				return before
			}
			return result
		},
	})
	return s.last
}

// rejoinWarnings reports what on this host would make a rewind or a clone fail.
func (e *Engine) rejoinWarnings(
	ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc,
) ([]engine.Warning, error) {
	quick := e.latestScan(ctx, r, &e.quickScan, false)
	full := e.latestScan(ctx, r, &e.fullScan, true)
	found, err := checks.SenderWarnings(ctx, ask)
	found = append(found, checks.FileWarnings(e.inst, slices.Concat(quick.Inaccessible, full.Inaccessible))...)
	why := e.findCloneObstacle(full)
	e.health.rewind.cloneBlocked.Store(why != "")
	if why != "" {
		found = append(found, warning.CloneImpossible.With("this host could not be cloned again: "+why,
			"a clone is written beside the old data; provide for that before a rejoin needs it"))
	}
	return found, cmp.Or(err, quick.err, full.err)
}

// findCloneObstacle is the dry run of makeRoom. Its text has no sizes, which would change with every check.
func (e *Engine) findCloneObstacle(scan scanResult) string {
	if scan.layout.size == 0 {
		return ""
	}
	layout := scan.layout
	parent := filepath.Dir(e.cfg.DataDir)
	dropped := func(t tablespace) bool { return !filesys.Exists(e.inst.Path("pg_tblspc/" + t.oid)) }
	layout.spaces = slices.DeleteFunc(slices.Clone(layout.spaces), dropped)
	needs := layout.requiredSpace(parent)
	needs[parent] -= scan.prunable
	lacks, err := filesys.FindShortage(needs, false)
	switch err = cmp.Or(e.checkCloneDirs(layout), err); {
	case err != nil:
		return err.Error()
	case lacks != nil:
		return "the disk of " + lacks.Dir + " has too little free space for a second copy of the data"
	}
	return ""
}

// checkRewind returns errNoRewind if pg_rewind would fail halfway, which would leave the data unusable.
func (f *follower) checkRewind(ctx context.Context, conn *pgconn.PgConn) error {
	why, err := checks.RejoinSource{Host: f.peer.Host, Conn: conn}.FindRewindObstacle(ctx, f.inst)
	if why != "" {
		return fmt.Errorf("%w: %s", errNoRewind, why)
	}
	if err != nil { // pg_rewind lists the same files before it changes any, and its error decides about a clone.
		f.log.WarnContext(ctx, "the dry run of the rewind did not finish", slog.Any("error", err))
	}
	return context.Cause(ctx)
}

// checkBackupSource keeps a requested clone from stopping a standby if the agent could not log in to the copy, or if
// the primary's files would make it fail. A suspicion of those is confirmed by a backup that the primary discards.
func (f *follower) checkBackupSource(ctx context.Context, conn *pgconn.PgConn) error {
	if !f.reclone {
		return nil
	}
	// The standby's own catalog may be the damage that the clone is to repair, so the primary's decides.
	usable, err := sqlconn.Query(ctx, conn, "select from pg_roles where rolname = $1 and rolcanlogin and rolsuper",
		f.cfg.Superuser)
	if err == nil && len(usable) == 0 {
		return fmt.Errorf("the agent could not log in to a clone; on %s, make %s a superuser that may log in", f.peer.Host,
			f.cfg.Superuser)
	}
	if f.cfg.Rejoin.CloneCommand != "" ||
		!errors.Is(checks.RejoinSource{Host: f.peer.Host, Conn: conn}.CheckReadable(ctx), checks.ErrUnreadable) {
		return nil
	}
	params, err := f.inst.ToolConninfo(ctx, f.peer.Address, sqlconn.CloneName)
	if err != nil {
		return err
	}
	args := []string{"--target=blackhole", "--wal-method=none", "--checkpoint=fast", "--no-manifest", "--no-password",
		"--dbname=" + sqlconn.DSN(params)}
	if f.cfg.Rejoin.CloneRate != "" {
		args = append(args, "--max-rate="+f.cfg.Rejoin.CloneRate)
	}
	f.reportProgress(engine.Progress{Step: "clone", Detail: "checking that the primary can read its files"})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err = f.inst.StreamTool(ctx, func(line string) {
		if strings.Contains(line, "to be archived") { // All files are read, and the primary waits for its archiver.
			cancel()
		}
	}, "pg_basebackup", args...)
	if err == nil || ctx.Err() != nil {
		return nil // If the caller has canceled, its next query fails.
	}
	return f.explainBackupError(err)
}

// explainBackupError names the primary if its server has reported the error.
func (f *follower) explainBackupError(err error) error {
	if _, reported, ok := strings.Cut(err.Error(), "ERROR:  "); ok {
		reported, _, _ = strings.Cut(reported, "; pg_basebackup:")
		return fmt.Errorf("clone %[1]s: the server on %[1]s reports: %[2]s; fix that on %[1]s", f.peer.Host, reported)
	}
	return fmt.Errorf("clone %s: %w", f.peer.Host, err)
}

const recloneRemedy = "if this is a damaged standby, replace it with witnessctl pair reclone"

// checkOwnData refuses a data directory that is not known to be a copy of the primary. A requested clone saves
// whatever is there, so it refuses only an unmounted disk and proof of another database. why explains unknown data.
func (f *follower) checkOwnData(ctx context.Context, data engine.Data, why string) error {
	if f.reclone {
		if err := cmp.Or(f.inst.CheckMounted(), f.checkOwnRules(ctx)); err != nil {
			return err
		}
	} else if data == engine.DataUnknown {
		return fmt.Errorf("%w: %s", engine.ErrForeign, why)
	}
	own, err := f.inst.ReadControl(ctx, f.cfg.DataDir)
	if err != nil && !f.reclone && filesys.Exists(f.inst.Path(controlFile)) {
		return fmt.Errorf("%w; %s", err, recloneRemedy)
	}
	if err != nil || (own.Damaged && f.reclone) {
		own.SystemID = pgwal.FindSystemID(f.inst.Path("pg_wal"))
	}
	if own.SystemID != "" && own.SystemID != f.systemID {
		return fmt.Errorf("%w: this host holds database system %s, %s serves %s; move the data "+
			"directory away if it is not needed", engine.ErrForeign, own.SystemID, f.peer.Host, f.systemID)
	}
	return nil
}

// checkOwnRules fails if the running server's pg_hba.conf rejects the agent, because a clone keeps that file.
func (f *follower) checkOwnRules(ctx context.Context) error {
	if r, _ := f.currentRun(); r != nil {
		if err := f.tryLocalLogins(ctx, r); sqlconn.ByRules(err) {
			return fmt.Errorf("the agent could not log in to a clone: %w", err)
		}
	}
	return nil
}

// repairOwn keeps a requested clone from inheriting destroyed configuration files.
func (f *follower) repairOwn(clone string) error {
	if !f.reclone {
		return nil
	}
	replaced, err := f.own.ReplaceDamaged(f.inst, clone)
	if len(replaced) > 0 {
		f.log.Warn("damaged configuration files are replaced by the primary's", slog.Any("files", replaced))
	}
	return err
}

// measureClone returns the layout of a clone of this host's data, and the bytes that the clone could free first.
func (e *Engine) measureClone(ctx context.Context) (layout cloneLayout, prunable int64, err error) {
	measure := func(dir string) int64 {
		size, _ := filesys.DirSize(ctx, e.inst.Path(dir)+"/") // It fails only with ctx.
		return int64(size)
	}
	layout.size = measure("base")
	links, errLinks := instance.OwnTablespaces(e.cfg.DataDir)
	for oid, target := range links {
		t := tablespace{oid: oid, size: measure("pg_tblspc/" + oid), base: ownSuffixes().ReplaceAllString(target, "")}
		layout.spaces = append(layout.spaces, t)
		layout.size = layout.size + t.size
	}
	doomed, _, err := e.prunableDirs()
	return layout, instance.DiskUsage(doomed...), cmp.Or(ctx.Err(), errLinks, err)
}
