//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

func (j *job) readClusterSpec() (spec clusterSpec, err error) {
	text, err := os.ReadFile(j.workPath(clusterFile))
	if err != nil {
		return spec, fmt.Errorf("the check's result is missing; start the upgrade again: %w", err)
	}
	err = json.Unmarshal(text, &spec)
	return spec, err
}

// ensureNewCluster runs initdb, unless the check has left an unused cluster.
func (j *job) ensureNewCluster(ctx context.Context) error {
	if filesys.Exists(j.workPath(readyFile)) && pgwal.DataClosed(j.stagingDir()) {
		return nil
	}
	spec, err := j.readClusterSpec()
	if err != nil {
		return err
	}
	if err := runAll(func() error { return j.stopTools(ctx) }, j.asOwner(j.removeNewCluster)); err != nil {
		return err
	}
	args := append(spec.InitdbArgs, "--pgdata="+j.stagingDir(), "--username="+spec.Superuser, "--auth=reject")
	if wal := j.chooseWALDir(); wal != "" {
		args = append(args, "--waldir="+wal)
	}
	if out, err := j.runTool(ctx, "initdb", args...); err != nil {
		return j.nameFullDisk(fmt.Errorf("initdb: %w: %s", err, lastLines(out)))
	}
	j.logLostAttributes(ctx, hostfiles.CopyDatabaseAttributes(ctx, j.old.Cfg.DataDir, j.stagingDir(), j.old.User))
	return j.old.User.Do(func() error {
		if err := checkSystemIDGrows(j.old.Cfg.DataDir, j.stagingDir()); err != nil {
			return err
		}
		// The old version's files take the place of these, which must not apply where it had none.
		return removeAll(glob(j.stagingDir(), "*.conf")...)
	})
}

// checkSystemIDGrows keeps a converted primary from looking older than its pair, because system identifiers order the
// marks of different versions (rule R27). An identifier begins with a time.
func checkSystemIDGrows(oldDir, newDir string) (err error) {
	var ids [2]uint64
	for i, dir := range []string{oldDir, newDir} {
		ids[i], err = pgwal.ReadSystemID(dir)
		if err != nil {
			return err
		}
	}
	if ids[1] <= ids[0] {
		return fmt.Errorf("this host's clock is earlier than the creation of the cluster, at %v; correct the clock",
			time.Unix(int64(ids[0]>>32), 0).UTC())
	}
	return nil
}

// checkpoint shortens the shutdown. A server that is already stopped needs none.
func (j *job) checkpoint(ctx context.Context) {
	if _, err := j.query(ctx, j.old.Cfg.Database, "checkpoint"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		j.old.Log.WarnContext(ctx, "checkpoint failed; the shutdown will take longer", slog.Any("error", err))
	}
}

// runLiveCheck runs pg_upgrade --check against the running server, and leaves the new cluster ready for the conversion.
func (j *job) runLiveCheck(ctx context.Context) error {
	file, err := postmaster.ReadPidFile(j.old.Cfg.DataDir)
	if err != nil {
		return err
	}
	// pg_upgrade tries to start the old server, to see whether it runs. That must fail even if it has just stopped.
	err = j.runPgUpgrade(ctx, "--check", "--old-datadir="+j.old.Cfg.DataDir,
		fmt.Sprint("--old-port=", file.Port), fmt.Sprint("--new-port=", file.Port^1), // They only have to differ.
		"--old-options="+formatOptions("config_file="+j.workPath("missing")))
	if err != nil {
		return err
	}
	return j.old.User.Do(func() error { return writeFile(j.workPath(readyFile), nil, 0o600) })
}

// disabledSignal is standby.signal while pg_upgrade needs the old cluster as a primary. A rename needs no space.
const disabledSignal = pgconf.StandbySignal + instance.BeforeUpgradeSuffix

// convert runs pg_upgrade, and records its success.
func (j *job) convert(ctx context.Context) error {
	saved := j.savedDir() + "/"
	return runAll(
		j.asOwner(func() error { return removeAll(j.workPath(readyFile)) }),
		j.asOwner(func() error { return move(saved+pgconf.StandbySignal, saved+disabledSignal) }),
		func() error {
			// archive_mode stays, so that the old cluster keeps its unarchived WAL for a revert.
			return j.runPgUpgrade(ctx, "--old-datadir="+j.savedDir(), "--old-options="+j.serverOptions(),
				fmt.Sprint("--jobs=", min(runtime.NumCPU(), maxJobs)))
		},
		j.asOwner(func() error { return flushFile(j.workPath(extensionsFile)) }),
		func() error { return j.saveRecord(instance.UpgradeConverted) },
	)
}

// maxJobs limits the databases that are converted, or tables that are analyzed, at once.
const maxJobs = 8

// serverOptions configures a server of pg_upgrade: the instance's libraries and limits, but no effects outside its
// directory, no timeouts, and little memory, because the check runs beside the real server.
func (j *job) serverOptions(more ...string) string {
	return formatOptions(append(append(more, noTimeouts(j.From)...),
		"config_file="+j.workPath(settingsFile), "hba_file="+j.workPath(hbaFile), "ident_file="+os.DevNull,
		"archive_command=", "archive_library=", "synchronous_standby_names=", "ssl=off",
		"logging_collector=off", "log_destination=stderr", "log_statement=none", "lc_messages=C",
		"default_transaction_read_only=off", "shared_buffers=128MB", "huge_pages=off", "max_slot_wal_keep_size=-1")...)
}

// noTimeouts returns the settings that disable a version's timeouts, which are meant for clients.
func noTimeouts(major int) []string {
	settings := []string{"statement_timeout=0", "lock_timeout=0", "idle_session_timeout=0"}
	if major >= 17 {
		settings = append(settings, "transaction_timeout=0")
	}
	return settings
}

// formatOptions quotes settings for two shells: pg_upgrade puts them in double quotes for the shell that runs pg_ctl,
// which passes them to another.
func formatOptions(settings ...string) string {
	var words []string
	for _, s := range settings {
		words = append(words, "-c", proc.ShellQuote(s))
	}
	return strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`").Replace(strings.Join(words, " "))
}

// runPgUpgrade runs pg_upgrade and then flushes the new cluster to disk. pg_upgrade's own flush is not enough: it runs
// the new server with fsync off, in a check and once more after that flush. A power cut could then empty the files of
// the last checkpoint, without which the server does not start.
func (j *job) runPgUpgrade(ctx context.Context, args ...string) error {
	spec, err := j.readClusterSpec()
	if err != nil {
		return err
	}
	oldBinDir := j.old.Cfg.BinDir
	if oldBinDir == "" { // The instance cannot choose while its data is moved away.
		if oldBinDir, err = instance.FindBinDirOf("", j.From); err != nil {
			return err
		}
	}
	if err := j.old.User.Do(func() error {
		return cmp.Or(removeAll(j.socketDir()), os.Mkdir(j.socketDir(), 0o700))
	}); err != nil {
		return err
	}
	// No archive or standby ever reads the WAL that the new cluster writes here.
	newOptions := j.serverOptions("archive_mode=off", "wal_keep_size=0", "wal_log_hints=off")
	out, err := j.runTool(ctx, "pg_upgrade", append(args, "--link", "--no-sync", "--username="+spec.Superuser,
		"--old-bindir="+oldBinDir, "--new-bindir="+j.next.BinDir(), "--new-datadir="+j.stagingDir(),
		"--socketdir="+j.socketDir(), "--new-options="+newOptions)...)
	if err != nil && ctx.Err() != nil {
		return err
	}
	if err != nil {
		return j.nameFullDisk(j.old.User.Do(func() error { return j.explainFailure(out, err) }))
	}
	if out, err := j.runTool(ctx, "initdb", "--sync-only", "--pgdata="+j.stagingDir()); err != nil {
		return fmt.Errorf("flush the new cluster to disk: %w: %s", err, lastLines(out))
	}
	return nil
}

// socketDir is private to pg_upgrade. The work directory's path may be too long for a socket. pg_upgrade passes this
// path through two shells without escaping it, so an unusual socket_dir cannot be used.
func (j *job) socketDir() string {
	dir := filepath.Join(j.old.Cfg.SocketDir, "up"+j.old.ListenPort())
	if strings.ContainsAny(dir, "'\"`$\\,") {
		return fmt.Sprintf("/tmp/witness-upgrade-%.8x", sha256.Sum256([]byte(dir)))
	}
	return dir
}

var (
	passedCheck = regexp.MustCompile(`(?s)^.* ok\n`)
	loggedError = regexp.MustCompile(`(?:ERROR|FATAL|PANIC): +(.*)`)
	// laterError matches what the other jobs log when one has failed.
	laterError = regexp.MustCompile(`^(terminating |canceling |connection to client lost|the database system is )`)
)

// findLoggedCause returns the error in a server log that ended pg_upgrade, or "".
func findLoggedCause(log string) (cause string) {
	for _, m := range loggedError.FindAllStringSubmatch(log, -1) {
		if cause == "" || !laterError.MatchString(m[1]) {
			cause = m[1]
		}
	}
	return cause
}

// nameFullDisk adds a full disk to the error of a tool, which may have been unable to log its cause.
func (j *job) nameFullDisk(err error) error {
	least := uint64(1 << 20)
	if strings.Contains(err.Error(), "No space left") {
		least = headroom // The tool has deleted what it could not finish.
	}
	dirs := []string{filepath.Dir(j.old.Cfg.DataDir), j.workDir()}
	for _, data := range []string{j.old.Cfg.DataDir, j.savedDir()} {
		dirs = append(append(dirs, data+"/pg_wal"), glob(data, "pg_tblspc/*")...)
	}
	for _, dir := range dirs {
		if dir, missing := filepath.EvalSymlinks(dir); missing == nil && dbuser.CheckFreeSpace(dir, least) != nil {
			return fmt.Errorf("the disk of %s is full; free some space there: %w", dir, err)
		}
	}
	return err
}

// explainFailure saves pg_upgrade's logs, and returns an error with the cause that they name.
func (j *job) explainFailure(output string, cause error) error {
	from := filepath.Join(j.stagingDir(), "pg_upgrade_output.d")
	logs := j.old.Cfg.DataDir + ".upgrade-logs"
	unsaved := cmp.Or(removeAll(logs), move(from, logs))
	reason := strings.ReplaceAll(passedCheck.ReplaceAllString(output, ""), from, logs)
	for _, name := range glob(logs, "*/log/pg_upgrade_server.log") {
		text, _ := os.ReadFile(name)
		if found := findLoggedCause(string(text)); found != "" && strings.Contains(output, "*failure*") {
			reason = found + "; see " + filepath.Dir(name)
		}
	}
	reason = engine.OneLine(strings.ReplaceAll(reason, "Failure, exiting", ""))
	return errors.Join(fmt.Errorf("pg_upgrade: %w: %s", cause, reason), unsaved)
}

func lastLines(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return strings.Join(lines[max(0, len(lines)-4):], "; ")
}
