//go:build linux

package copycheck

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// ErrLostFile means that the copy has lost a file with data, or part of one. Only a clone repairs that.
var ErrLostFile = errors.New("a data file is missing or damaged")

// lostFileMark records an ErrLostFile, because replay may hide the loss by creating an empty file. Backups skip a file
// with this prefix, so the record stays with the damaged directory.
const lostFileMark = pgconf.AgentDir + "/pgsql_tmp.damaged"

// RecordLoss makes an ErrLostFile last until the data directory is replaced.
func RecordLoss(in *instance.Instance, loss error) error {
	files, err := dbuser.Open(in.Cfg.DataDir, in.User)
	if err != nil {
		return err
	}
	defer files.Close()
	return files.Write(lostFileMark, []byte(strings.TrimPrefix(loss.Error(), ErrLostFile.Error()+": ")), 0o600, true)
}

// RecordedLoss returns what RecordLoss has stored, or nil.
func RecordedLoss(in *instance.Instance) error {
	if text, err := os.ReadFile(in.Path(lostFileMark)); err == nil {
		return fmt.Errorf("%w: %s", ErrLostFile, text)
	}
	return nil
}

// FindFileDamage returns the damage to those files that PostgreSQL needs to start and to recover, or nil. It needs no
// server, and no binaries of the right version. An empty directory is not damaged.
func FindFileDamage(in *instance.Instance) error {
	if empty, err := filesys.EmptyDir(in.Cfg.DataDir); err != nil || empty {
		return nil //nolint:nilerr // Damage needs a positive observation.
	}
	for _, name := range []string{
		"PG_VERSION", "global/pg_control", "base", "pg_commit_ts", "pg_logical/mappings", "pg_logical/snapshots",
		"pg_multixact/members", "pg_multixact/offsets", "pg_notify", "pg_replslot", "pg_subtrans", "pg_tblspc",
		"pg_twophase", "pg_xact",
	} {
		if _, err := os.Lstat(in.Path(name)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is missing", in.Path(name))
		}
	}
	text, err := os.ReadFile(in.Path("PG_VERSION"))
	if err == nil && instance.MajorOf(strings.TrimSpace(string(text))) <= 0 {
		return fmt.Errorf("%s contains no version number", in.Path("PG_VERSION"))
	}
	isGarbled := func() bool {
		control, err := os.ReadFile(in.Path("global/pg_control"))
		return err == nil && !pgwal.IsControlIntact(control)
	}
	if isGarbled() && isGarbled() { //nolint:staticcheck // A running server may have been writing the file.
		return fmt.Errorf("%s has a wrong checksum", in.Path("global/pg_control"))
	}
	return nil
}

// SuggestsDamage reports whether the local server's answer to a login, or to a catalog query, points at its data.
func SuggestsDamage(err error) bool {
	if unusable, ok := errors.AsType[sqlconn.UnusableError](err); ok {
		err = unusable.Cause
	}
	reported, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case !ok, reported.File == "dfmgr.c": // The latter is a library that cannot be loaded.
		return false
	case reported.SeverityUnlocalized == "ERROR":
		return !isHarmless(reported.Code)
	}
	// Extensions, locales and settings can refuse a login with any code, so here the burden of proof is reversed.
	const dataCorrupted, indexCorrupted = "XX001", "XX002"
	return sqlconn.ServerFault(err) || reported.Code == dataCorrupted || reported.Code == indexCorrupted ||
		reported.Routine == "ValidatePgVersion" || (strings.HasSuffix(reported.File, "cache.c") && !isHarmless(reported.Code))
}

// isHarmless reports whether a statement can fail with this SQLSTATE on intact data: it is transient, or concerns the
// transaction's state, a limit of the program, or privileges.
func isHarmless(code string) bool {
	return isTransient(code) || hasClass(code, "0A", "25", "54", sqlconn.CodeForbidden)
}

// isTransient reports whether an SQLSTATE stands for a lost connection, a recovery conflict, a lack of resources, a
// lock, or an operator's intervention.
func isTransient(code string) bool { return hasClass(code, "08", "40", "53", "55", "57") }

func hasClass(code string, classes ...string) bool {
	return slices.ContainsFunc(classes, func(class string) bool { return strings.HasPrefix(code, class) })
}
