//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Point-in-time recovery needs every binlog file since a backup, so the agent deletes none that the server alone would
// have kept. It sets an expiry only for a binlog that it has turned on itself. Before a reset or a clone replaces any
// other binlog, it links the files into a directory, where they expire as they would have in the server.

// keptInfix is followed by a time in the name of such a directory.
const keptInfix = ".kept-"

// maintainRetention corrects the expiry of a running server, and deletes the kept files that have expired.
func (e *Engine) maintainRetention(ctx context.Context, s *sqlconn.Session, primary bool) error {
	if e.inst.ReadMeta().Role == "" {
		return nil // The server has not been a primary or a mirror yet.
	}
	if err := e.inst.RemoveExpiryFromGate(ctx); err != nil {
		return fmt.Errorf("remove the binlog's expiry from the agent's option file: %w", err)
	}
	changed := false
	if !primary {
		expiry, err := e.queryPrimaryExpiry(ctx, s)
		if err != nil { // ProbePartner reports that. The primary may keep more, so no kept file is deleted.
			return e.correctExpiry(ctx, s, false)
		}
		if changed, err = e.inheritExpiry(expiry); err != nil {
			return err
		}
	}
	if err := e.correctExpiry(ctx, s, changed); err != nil {
		return err
	}
	return e.deleteExpiredKeptFiles(ctx, s)
}

// correctExpiry gives a running server the expiry with which the agent would start it, if it has an outdated one from
// the agent, or none for the agent's binlog. A value from SET GLOBAL stays, unless the primary's has changed.
func (e *Engine) correctExpiry(ctx context.Context, s *sqlconn.Session, inheritedChanged bool) error {
	wanted, err := e.inst.ReadRetention(ctx)
	if err != nil {
		return err
	}
	expiry, err := queryExpiry(ctx, s)
	if err != nil || expiry == wanted.Expiry {
		return err
	}
	found, err := s.QueryRow(ctx, `select sum(global_value_origin = 'SQL') as at_run_time,
		sum(global_value_origin <> 'COMPILE-TIME') as anywhere, @@global.log_bin_basename as binlog
		from information_schema.system_variables where variable_name in (?, 'expire_logs_days')`, conf.ExpiryVariable)
	if err != nil {
		return fmt.Errorf("read where the binlog's expiry was set: %w", err)
	}
	// Releases up to 0.5.0 put the default on the command line and into the agent's option file.
	hasOldDefault := expiry == conf.DefaultExpiry && found["at_run_time"] == "0" && conf.KeepsLonger(wanted.Expiry, expiry)
	// That file now has no expiry, so neither has a server that somebody else has started.
	lacksExpiry := found["anywhere"] == "0" && filepath.Base(found["binlog"]) == conf.DefaultBinlog
	outdated := hasOldDefault || (wanted.SetByAgent && (lacksExpiry || inheritedChanged))
	if !outdated {
		return nil
	}
	setting := conf.ExpirySetting(wanted.Expiry)
	e.log.InfoContext(ctx, "setting binlog_expire_logs_seconds", slog.String("value", setting.Value))
	return s.ExecAll(ctx, "set global "+setting.Name+" = "+setting.Value)
}

func queryExpiry(ctx context.Context, s *sqlconn.Session) (time.Duration, error) {
	found, err := s.QueryRow(ctx, "select @@global."+conf.ExpiryVariable+" as seconds")
	if err != nil {
		return 0, fmt.Errorf("read the binlog's expiry: %w", err)
	}
	return conf.ParseExpiry(found["seconds"], time.Second), nil
}

// queryPrimaryExpiry returns the expiry of the server from which a standby replicates.
func (e *Engine) queryPrimaryExpiry(ctx context.Context, s *sqlconn.Session) (time.Duration, error) {
	at, err := s.ReplicaStatus(ctx)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, instance.PartnerTimeout)
	defer cancel()
	primary, err := e.logInAtPrimary(ctx, at)
	if err != nil {
		return 0, err
	}
	defer primary.Close()
	return queryExpiry(ctx, primary)
}

// logInAtPrimary connects a standby to the server from which it receives. It does not repeat a password that is known
// to be refused, because max_password_errors could block the account.
func (e *Engine) logInAtPrimary(ctx context.Context, at sqlconn.ReplicaStatus) (*sqlconn.Session, error) {
	if !at.Receiving || e.health.own.refusedByPartner.Load() {
		return nil, errors.New("the primary is not available")
	}
	password, err := e.inst.ReplicationPassword()
	if err != nil {
		return nil, err
	}
	address := at.Address
	if peer := e.currentPeer(); isAddressOf(ctx, address, peer) {
		address = peer.Address // Its certificate is pinned by that.
	}
	return e.inst.LogIn(ctx, address, password)
}

// inheritExpiry records the primary's expiry if it is longer than the default, and reports whether that is a change.
func (e *Engine) inheritExpiry(expiry time.Duration) (changed bool, err error) {
	inherited := ""
	if conf.KeepsLonger(expiry, conf.DefaultExpiry) {
		inherited = conf.ExpirySetting(expiry).Value
	}
	err = e.inst.UpdateMeta(func(n *instance.Meta) {
		changed = n.InheritedExpiry != inherited
		n.InheritedExpiry = inherited
	})
	return changed, err
}

// keptBinlogPrefixes returns how the path of a directory with kept files may begin, the preferred place first. The
// server lists a directory within its data directory as a database, but links cannot leave a mount point.
func (e *Engine) keptBinlogPrefixes(base string) []string {
	if filesys.IsWithin(e.cfg.DataDir, base) {
		return []string{e.cfg.DataDir + ".binlog" + keptInfix, base + keptInfix}
	}
	return []string{base + keptInfix}
}

// keepBinlog puts the files of a binlog that is about to be replaced into a new directory, unless it is disposable.
func (e *Engine) keepBinlog(ctx context.Context, base string, keep keepFunc) error {
	retention, err := e.inst.ReadRetention(ctx)
	if err == nil && retention.Disposable {
		return nil
	}
	for _, prefix := range e.keptBinlogPrefixes(base) {
		files, errFiles := binlog.Files(base) // The last attempt may have moved some.
		if errFiles != nil || len(files) == 0 {
			return errFiles
		}
		dir := prefix + datadir.Timestamp()
		for filesys.Exists(dir) {
			dir += "x"
		}
		if err = e.keepFiles(files, dir, keep); err == nil {
			e.log.InfoContext(ctx, "kept the files of a binlog that is being replaced", slog.String("directory", dir))
			return nil
		}
	}
	return fmt.Errorf("keep the binlog's files: %w", err)
}

// keepFunc gives a binlog file's content a new path.
type keepFunc func(from, to string, isNewest bool) error

// linkOnly is for a binlog that will still be read.
func linkOnly(from, to string, _ bool) error { return os.Link(from, to) }

// linkOrMove precedes a reset, which must work without hard links too: a file system may have none, and the kernel
// refuses them for another user's file. A move needs neither time nor space, and RESET MASTER skips missing files. Only
// the newest is copied, because the server could not start without it.
func linkOrMove(from, to string, isNewest bool) error {
	switch {
	case os.Link(from, to) == nil:
		return nil
	case isNewest:
		return copyFile(from, to)
	}
	return os.Rename(from, to)
}

// copyFile writes and syncs a new file, or leaves none.
func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	if err = errors.Join(err, target.Sync(), target.Close()); err != nil {
		return errors.Join(err, os.Remove(to))
	}
	return nil
}

// keepFiles durably puts a binlog's files into a new directory of the server's user, who controls their paths.
func (e *Engine) keepFiles(files []string, dir string, keep keepFunc) error {
	err := e.user.Do(func() error { return os.Mkdir(dir, 0o700) })
	if errors.Is(err, fs.ErrPermission) && filepath.Dir(dir) == filepath.Dir(e.cfg.DataDir) { // Such as /var/lib.
		err = errors.Join(os.Mkdir(dir, 0o700), os.Lchown(dir, e.user.UID, e.user.GID))
	}
	if err != nil {
		return err
	}
	err = e.user.Do(func() error {
		for i, name := range slices.Backward(files) { // If the newest cannot be copied, no other has moved.
			if err := keep(name, filepath.Join(dir, filepath.Base(name)), i == len(files)-1); err != nil {
				return err
			}
		}
		return filesys.SyncDir(dir)
	})
	if err != nil {
		_ = unix.Rmdir(dir) // Files that are there already stay until they expire.
		return err
	}
	return filesys.SyncDir(filepath.Dir(dir))
}

// deleteExpiredKeptFiles deletes the kept files that the server would have deleted by now, and emptied directories.
func (e *Engine) deleteExpiredKeptFiles(ctx context.Context, s *sqlconn.Session) error {
	base := e.inst.ReadMeta().Binlog
	expiry, err := queryExpiry(ctx, s)
	if err != nil || expiry == 0 || base == "" {
		return err
	}
	for _, prefix := range e.keptBinlogPrefixes(base) {
		dirs, _ := filepath.Glob(filesys.GlobEscape(prefix) + "*") // The pattern is valid.
		for _, dir := range dirs {
			files, _ := binlog.Files(filepath.Join(dir, filepath.Base(base))) // So is this one.
			if len(files) == 0 {
				continue // keepBinlog may be about to fill it.
			}
			err = errors.Join(err, e.user.Do(func() error { return deleteOlder(files, expiry) }))
			_ = unix.Rmdir(dir) // It stays unless it is empty.
		}
	}
	return err
}

// deleteOlder deletes files in order, up to the first that is younger than the age.
func deleteOlder(files []string, age time.Duration) error {
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil || clock.Since(info.ModTime()) < age {
			return err
		}
		if err := os.Remove(name); err != nil {
			return err
		}
	}
	return nil
}
