//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// installConfig copies Debian's configuration directory, and renames the old postgresql.conf. Debian's tools then no
// longer see the old cluster, so purging its package deletes no data. The agent's certificate moves along.
func (j *job) installConfig() error {
	if err := j.moveCertificates(); err != nil {
		return err
	}
	if !j.movesConfig() || !filesys.Exists(j.old.AdminFile()) {
		return nil
	}
	if err := j.copyHostFiles(configDir(j.old), configDir(j.next)); err != nil {
		return err
	}
	return move(j.old.AdminFile(), j.old.AdminFile()+instance.BeforeUpgradeSuffix)
}

// installData gives the converted cluster the host's files and the restart gate (rule R10), and moves it into place.
func (j *job) installData() error {
	from := j.savedDir() + "/"
	to := j.stagingDir() + "/"
	if !filesys.Exists(j.stagingDir()) {
		return nil
	}
	return runAll(
		func() error { return j.copyHostFiles(from, to) },
		func() error { return j.copyHostFiles(from+pgconf.AgentDir, to+pgconf.AgentDir) },
		func() error { return removeAll(to+"postmaster.opts", to+pgconf.RunFile, to+postmaster.AdoptedFile) },
		func() error { return writeFile(to+pgconf.RestFile, []byte(pgconf.RestText()), 0o600) },
		func() error { return move(to+disabledSignal, to+pgconf.StandbySignal) },
		func() error { return move(j.workPath(extensionsFile), j.DataDir+"."+extensionsFile) },
		func() error { return move(j.stagingDir(), j.DataDir) },
	)
}

// verifyConfig has the new version read the installed configuration, which may have changed since the check.
func (j *job) verifyConfig(ctx context.Context) error {
	dir, err := j.next.PlainValue(ctx, "data_directory")
	if err == nil && !filesys.SameFile(dir, j.DataDir) {
		return fmt.Errorf("the new configuration has data_directory = '%s'; set it only in %s", dir, j.old.AdminFile())
	}
	return cmp.Or(err, j.next.CheckUsable())
}

// copyHostFiles durably copies all of a directory that is not the database: configuration, certificates, logs, scripts.
func (j *job) copyHostFiles(from, to string) error {
	err := fs.WalkDir(os.DirFS(from), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case !hostfiles.BelongsToDatabase(name):
			return j.copyEntry(filepath.Join(from, name), filepath.Join(to, name), entry)
		case entry.IsDir():
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("copy the files in %s as user %s: %w", from, j.old.User.Name, err)
	}
	return nil
}

func (j *job) copyEntry(from, to string, entry fs.DirEntry) error {
	info, err := entry.Info()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return makeDir(to, info.Mode().Perm())
	}
	if err := removeAll(to); err != nil {
		return err
	}
	if target, err := os.Readlink(from); err == nil {
		return cmp.Or(os.Symlink(string(j.replacePaths([]byte(target))), to), filesys.SyncDir(filepath.Dir(to)))
	}
	// Server logs can be large, and clients are waiting.
	if !info.Mode().IsRegular() || (!isConfigFile(from) && os.Link(from, to) == nil) {
		return filesys.SyncDir(filepath.Dir(to))
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	mode := info.Mode().Perm()
	if isConfigFile(from) {
		text = j.replacePaths(text)
	} else if dbuser.Of(info, j.old.User).UID != j.old.User.UID {
		mode &= 0o700 // PostgreSQL refuses a key of its own that the group may read.
	}
	return writeFile(to, text, mode)
}

func isConfigFile(name string) bool { return filepath.Ext(name) == ".conf" }

// replacePaths replaces the old version's directories, and Debian's cluster_name and PID file.
func (j *job) replacePaths(text []byte) []byte {
	replace := func(from, to string) {
		whole := regexp.MustCompile(`(^|[^-.\w])` + regexp.QuoteMeta(from) + `($|[^-.\w])`)
		text = whole.ReplaceAll(text, []byte("${1}"+strings.ReplaceAll(to, "$", "$$")+"${2}"))
	}
	replace(j.old.Cfg.DataDir, j.DataDir)
	if j.movesConfig() {
		replace(configDir(j.old), configDir(j.next))
		cluster := filepath.Base(configDir(j.old))
		for _, format := range []string{"'%d/%s'", "%d-%s.pid"} {
			replace(fmt.Sprintf(format, j.From, cluster), fmt.Sprintf(format, j.To, cluster))
		}
	}
	return text
}

// commit makes the installed version the instance.
func (j *job) commit(ctx context.Context) error {
	err := j.saveRecord(instance.UpgradeCommitted)
	if err == nil {
		j.copyHostAttributes(ctx)
	}
	return err
}

// copyHostAttributes gives the installed files the owners, ACLs and labels of the old version's. It comes after the
// commit, because a revert runs as the server's user, who could not delete root's files.
func (j *job) copyHostAttributes(ctx context.Context) {
	copyTree := func(from, to string) {
		if filesys.Exists(to) && instance.LinkTarget(to) == "" {
			j.logLostAttributes(ctx, filesys.CopyTreeAttributes(ctx, from, to, func(rel string, _ fs.FileInfo) bool {
				return hostfiles.BelongsToDatabase(rel)
			}))
		}
	}
	copyTree(j.savedDir(), j.DataDir)
	if j.movesConfig() {
		copyTree(configDir(j.old), configDir(j.next))
		if instance.LinkTarget(j.next.AdminFile()) == "" {
			j.logLostAttributes(ctx, filesys.CopyAttributes(j.old.AdminFile()+instance.BeforeUpgradeSuffix, j.next.AdminFile()))
		}
	}
	if log := j.next.Cfg.LogFile; filesys.Exists(j.old.Cfg.LogFile) && !filesys.Exists(log) {
		file, err := j.old.User.OpenLog(log)
		if err == nil {
			err = errors.Join(file.Close(), filesys.CopyAttributes(j.old.Cfg.LogFile, log))
		}
		j.logLostAttributes(ctx, err)
	}
}

// logLostAttributes logs an error that is no reason to keep clients waiting for a revert.
func (j *job) logLostAttributes(ctx context.Context, err error) {
	if err != nil {
		j.old.Log.WarnContext(ctx, "the new version's files lack some attributes of the old ones", slog.Any("error", err))
	}
}
