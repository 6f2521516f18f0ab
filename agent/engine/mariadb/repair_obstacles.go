//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// obstacleTimeout bounds findObstacle, whose trial server may have to allocate a large buffer pool.
const obstacleTimeout = 2 * time.Minute

// findObstacle returns nil only if everything but the copy is seen to work, so that a clone would remove the fault.
func (f *rejoin) findObstacle(ctx context.Context, found *copyFault) error {
	ctx, cancel := context.WithTimeoutCause(ctx, obstacleTimeout, errors.New("the host's checks have timed out"))
	defer cancel()
	mayLackKey, err := f.copyCheck.awaitKeys(ctx) // Only the check tells a wrong key from a corrupt table.
	if err != nil {
		return err
	}
	if mayLackKey || found.mayLackKey {
		return errors.New("an encrypted table cannot be read, so this host may lack the primary's encryption key; if " +
			"the keys are equal, run witnessctl pair reclone")
	}
	l, err := f.inst.ReadLayout(ctx)
	if err != nil {
		return err
	}
	if err := f.inst.CheckCloneTarget(l); err != nil && !errors.Is(err, instance.ErrMountMoves) {
		return err
	}
	for _, dir := range append(l.Dirs(), f.listOtherDirs(l.Options)...) {
		if err := f.checkDirectory("the server's files", dir); err != nil {
			return err
		}
	}
	if err := cmp.Or(f.checkStorage(), f.checkFreeSpace(resumeFreeSpace)); err != nil {
		return err
	}
	primary, err := f.checkPrimary(ctx)
	if err != nil {
		return err
	}
	r, err := f.findServer()
	switch {
	case err != nil:
		return err
	case r != nil:
		return f.checkRunningHost(ctx, primary)
	}
	return cmp.Or(f.checkAddresses(ctx, l.Options), f.inst.RunTrial(ctx, l.Options, primary),
		f.incident.settings.CheckUnchanged(func() []string { return f.listSessionSettings(ctx) }))
}

// listSessionSettings asks the primary which settings a session can set for itself. Without an answer, none is excused.
func (f *rejoin) listSessionSettings(ctx context.Context) (names []string) {
	s, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return nil
	}
	defer s.Close()
	rows, _ := s.Query(ctx, `select lower(variable_name) as name from information_schema.system_variables
		where variable_scope like 'SESSION%'`)
	for _, row := range rows {
		names = append(names, row["name"])
	}
	return names
}

// listOtherDirs returns where a server must create files, apart from its data and logs.
func (f *rejoin) listOtherDirs(options map[string]string) []string {
	dirs := []string{filepath.Dir(f.cfg.Socket)}
	for _, name := range []string{"log_bin_index", "relay_log_index", "master_info_file", "innodb_temp_data_file_path"} {
		if path, _, _ := strings.Cut(options[name], ":"); filepath.IsAbs(path) {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return dirs
}

// checkPrimary fails unless the primary would serve this host.
func (f *rejoin) checkPrimary(ctx context.Context) (sqlconn.Requirements, error) {
	if _, err := f.awaitAdmission(ctx); err != nil {
		return sqlconn.Requirements{}, err
	}
	if err := f.checkPrimaryAnswers(ctx); err != nil {
		return sqlconn.Requirements{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, instance.PartnerTimeout)
	defer cancel()
	s, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return sqlconn.Requirements{}, err
	}
	defer s.Close()
	return s.Requirements(ctx)
}

// checkRunningHost fails unless the running server admits the agent, has the primary's plugins, and would start again.
func (f *rejoin) checkRunningHost(ctx context.Context, primary sqlconn.Requirements) error {
	return f.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		own, err := s.Requirements(ctx)
		if err != nil {
			return err
		}
		if err := cmp.Or(own.CheckMeets(primary), f.checkDirectories(ctx)); err != nil {
			return err
		}
		return f.inst.CheckStartable(ctx, s)
	})
}

// checkAddresses fails unless a stopped server could listen. A trial server uses none of its addresses.
func (f *rejoin) checkAddresses(ctx context.Context, options map[string]string) error {
	if conn, err := socket.Dial(ctx, "unix", f.cfg.Socket); err == nil {
		return errors.Join(fmt.Errorf("another process listens on %s", f.cfg.Socket), conn.Close())
	}
	host, port, _ := net.SplitHostPort(f.cfg.Listen) // Validate has checked the address.
	for _, port := range []string{port, cmp.Or(options["extra_port"], "0")} {
		for _, host := range append([]string{host}, f.cfg.ListenHosts()...) {
			listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, port))
			if err != nil {
				return err
			}
			if err := listener.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}
