package config

import (
	"errors"

	"github.com/witnessd/witnessd/internal/safefile"
)

// CloseAtRest sees to it that nobody else can read or write what the agent keeps: whoever writes an epoch file or a
// mark decides whether this host's databases serve. Permissions on the agent's own directories and files, which a copy
// or a umask has left wide, are taken off; closed says which. A key, a password, or what belongs to another user is
// refused: whether somebody has used it is for a person to say. What is not there yet is made closed.
//
// It is for the start of an agent. What only ends service, the guard and `fence at-end`, must not be kept from it by
// a file's mode.
func (c Config) CloseAtRest() (closed []string, err error) { return c.atRest(true) }

// OpenAtRest says what of that is open to others, and changes nothing.
func (c Config) OpenAtRest() (open []string, err error) { return c.atRest(false) }

// atRest finds what is open to others, and closes what it may if it is told to.
func (c Config) atRest(mend bool) (open []string, err error) {
	for _, dir := range [][2]string{{"state_dir", c.StateDir}, {"run_dir", c.RunDir}} {
		found, bad := safefile.CloseDir(dir[0], dir[1], mend)
		open, err = append(open, found...), errors.Join(err, bad)
	}
	for _, i := range c.Instances {
		switch i.Engine {
		case EnginePostgres:
			err = errors.Join(err, safefile.CheckClosed("replication_passfile of instance "+i.Name, i.Postgres.ReplicationPassfile))
		case EngineMariaDB:
			err = errors.Join(err, safefile.CheckClosed("password_file of instance "+i.Name, i.MariaDB.PasswordFile),
				safefile.CheckClosed("replication_password_file of instance "+i.Name, i.MariaDB.ReplicationPasswordFile))
		case EngineMirroring, EngineGroup, EngineRescue:
			err = errors.Join(err, safefile.CheckOwn("password_file of instance "+i.Name, i.SQLServer.PasswordFile))
		}
	}
	return open, err
}
