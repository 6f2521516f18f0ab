//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/doctor"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/slots"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// Unless the administrator sets max_slot_wal_keep_size, the engine keeps a limit that fits the disk in
// pgconf.SlotsFile. A server that the agent has started reads that file before the administrator's. An adopted one
// reads it last, so the file has no limit there while the administrator has one.

const (
	slotLimitName = "max_slot_wal_keep_size"
	slotsHeader   = "# Written by witness-agent as the disk fills. Your own configuration wins.\n"

	// fixedLimit is the value that release 0.5.0 wrote into adopted.conf and doctor.NeedsName, whatever the disk.
	fixedLimit     = "8GB"
	fixedLimitLine = slotLimitName + " = '" + fixedLimit + "'\n"
)

func slotsText(limit int64) []byte {
	return fmt.Appendf(nil, "%s%s = '%dMB'\n", slotsHeader, slotLimitName, limit>>20)
}

// parseSlotsText returns the limit in bytes, or 0 if there is none.
func parseSlotsText(text []byte) int64 {
	_, value, _ := strings.Cut(string(text), "'")
	megabytes, _ := strconv.ParseInt(strings.TrimRight(value, "MB'\n"), 10, 64)
	return megabytes << 20
}

// ensureSlotLimit writes the initial limit before a start. It also replaces a file that a power cut has torn, with
// which the server would not start.
func (e *Engine) ensureSlotLimit(files *dbuser.Files) error {
	if text, _ := files.Root.ReadFile(pgconf.SlotsFile); strings.HasSuffix(string(text), "'\n") {
		return nil
	}
	return files.Write(pgconf.SlotsFile, slotsText(slots.EstimateUsage(e.inst).Limit()), 0o600, false)
}

// adjustSlotLimit keeps a running server's limit up to date.
func (e *Engine) adjustSlotLimit(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) error {
	changed, err := e.writeSlotLimit(ctx, r, ask)
	if changed {
		err = errors.Join(err, r.Send(unix.SIGHUP))
	}
	return err
}

// writeSlotLimit updates the files, and reports whether the server must reload them.
func (e *Engine) writeSlotLimit(ctx context.Context, r *postmaster.Run, ask sqlconn.QueryFunc) (bool, error) {
	config, err := checks.ReadConfigRows(ctx, ask)
	if err != nil || !config.Loadable() {
		return false, err // The rows may lack the administrator's value, and a reload would have no effect.
	}
	usage, err := slots.ReadUsage(ctx, e.inst, ask)
	if err != nil {
		return false, err
	}
	e.gating.RLock() // LetGo removes the files with the gate.
	defer e.gating.RUnlock()
	if !r.Governed() || !e.inst.HasGate() || e.trying.Load() {
		return false, nil // An adoption that may still be undone must not be loaded.
	}
	files, err := dbuser.Open(e.cfg.DataDir, e.user)
	if err != nil {
		return false, err
	}
	defer files.Close()
	config = slices.DeleteFunc(config, func(row checks.ConfigRow) bool { return strings.HasPrefix(row.File, "/proc/") })
	last := config.Last(slotLimitName)
	isFixed := filepath.Base(last.File) == doctor.NeedsName && last.Value == fixedLimit
	isOurs := last.File == "" || isFixed || strings.HasSuffix(last.File, "/"+pgconf.SlotsFile)

	changed := false
	text, _ := files.Root.ReadFile(pgconf.SlotsFile) // A missing file has no limit.
	switch now := parseSlotsText(text); {
	case r.Adopted.Load() && !isOurs:
		if changed = string(text) != slotsHeader; changed {
			err = files.Write(pgconf.SlotsFile, []byte(slotsHeader), 0o600, false)
		}
	case now == 0, usage.NeedsLimit && !usage.Fits(now):
		changed = isOurs
		err = files.Write(pgconf.SlotsFile, slotsText(usage.Limit()), 0o600, false)
		if err == nil && changed {
			e.log.InfoContext(ctx, "WAL limit of replication slots adjusted to the free space",
				slog.String("max_slot_wal_keep_size", engine.Bytes(usage.Limit())))
		}
	}
	if err != nil {
		return false, err
	}
	if isFixed {
		replaced, err := e.replaceFixedLimit(last.File)
		if changed = changed || replaced; err != nil {
			return changed, err
		}
	}
	replaced, err := e.replaceAdoptedLimit(r, files)
	return changed || replaced, err
}

// replaceFixedLimit makes doctor.NeedsName include the computed limit instead. Without the line, the -1 that it
// overrides would let an absent mirror fill the disk.
func (e *Engine) replaceFixedLimit(name string) (replaced bool, err error) {
	text, err := e.inst.ReadConfigFile(name)
	if err != nil || !strings.Contains(string(text), "\n"+fixedLimitLine) {
		return false, err // The administrator has written that line.
	}
	path := e.inst.Path(pgconf.SlotsFile)
	if filepath.Dir(name) == filepath.Clean(e.cfg.DataDir) {
		path = pgconf.SlotsFile // A clone takes this file to another directory.
	}
	include := "\ninclude_if_exists " + pgconf.Quote(path) + "\n"
	err = dbuser.Rewrite(name, []byte(strings.Replace(string(text), "\n"+fixedLimitLine, include, 1)), e.user)
	return err == nil, err
}

// replaceAdoptedLimit does the same for a server that an earlier agent has adopted.
func (e *Engine) replaceAdoptedLimit(r *postmaster.Run, files *dbuser.Files) (replaced bool, err error) {
	if !r.Adopted.Load() || e.cfg.Settings[slotLimitName] != "" {
		return false, nil
	}
	e.known.runFile.Lock()
	defer e.known.runFile.Unlock()
	text, err := files.Root.ReadFile(postmaster.AdoptedFile)
	if err != nil || strings.Contains(string(text), pgconf.IncludeSlots) {
		return false, err
	}
	edited := strings.Replace(string(text), fixedLimitLine, "", 1) + pgconf.IncludeSlots
	err = files.Write(postmaster.AdoptedFile, []byte(edited), 0o600, false)
	return err == nil, err
}
