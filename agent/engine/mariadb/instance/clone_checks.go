//go:build linux

package instance

import (
	"cmp"
	"context"
	"fmt"

	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// CheckCloneSource fails unless this host could send a backup. s is a session of the agent's account.
func (in *Instance) CheckCloneSource(ctx context.Context, s *sqlconn.Session, l Layout) error {
	cmd, err := in.ClientCommand(ctx, BackupProgram)
	if err != nil {
		return err
	}
	for _, need := range []struct{ privilege, statement string }{
		{"RELOAD", "reset slave 'witness dry run'"},
		{"PROCESS", "show engine myisam mutex"},
		{"BINLOG MONITOR", "show binlog events in 'witness dry run'"},
	} {
		if err := s.TryPrivileges(ctx, need.statement); sqlconn.HasCode(err, sqlconn.CodeNoPrivilege) {
			return fmt.Errorf("%s needs %s; grant ALL PRIVILEGES to the agent's account, %s", BackupProgram, need.privilege,
				in.cfg.User)
		} else if err != nil {
			return err
		}
	}
	if cmd.SysProcAttr.Credential == nil {
		return l.CheckReadable(dbuser.User{})
	}
	return l.CheckReadable(in.user)
}

// CheckCloneTarget fails unless this host could install a clone, given the space.
func (in *Instance) CheckCloneTarget(l Layout) error {
	_, errBackup := FindProgram(in.cfg.BinDir, BackupProgram)
	_, errUnpack := FindProgram(in.cfg.BinDir, UnpackProgram)
	return cmp.Or(errBackup, errUnpack, l.CheckReplaceable())
}

// CheckRoom refuses a clone that does not fit beside the existing data. needs has the bytes by directory.
func (in *Instance) CheckRoom(ctx context.Context, needs map[string]int64) error {
	lacks, err := filesys.FindShortage(needs, false)
	if err != nil || lacks == nil {
		return err
	}
	var saved uint64
	place := datadir.Place{Dir: in.cfg.DataDir, User: in.user}
	kept, _ := place.Kept() // They are only a hint.
	for _, dir := range kept {
		bytes, _ := filesys.DirSize(ctx, dir)
		saved += bytes
	}
	return place.NoSpaceError(lacks, int64(saved))
}
