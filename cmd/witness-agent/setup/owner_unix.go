//go:build unix

package setup

import (
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// Reclaim makes root the owner of a directory that an earlier release gave to the node's user, who could
// otherwise replace the agent's configuration and so become root. The node keeps read access through its group.
func (d SharedDir) Reclaim(dryRun bool, printLine func(format string, args ...any)) error {
	if !d.hasNode() || os.Geteuid() != 0 {
		return nil
	}
	dir := string(d)
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || stat.Uid == 0 {
		return nil
	}
	if dryRun {
		printLine("configuration: would make root the owner of %s", dir)
		return nil
	}
	owner, err := user.LookupId(strconv.Itoa(int(stat.Uid)))
	if err != nil {
		return fmt.Errorf("look up the owner of %s: %w; give the directory to root and the witness node's group", dir, err)
	}
	group, err := strconv.Atoi(owner.Gid)
	if err == nil {
		err = errors.Join(os.Chmod(dir, info.Mode()&^0o022|0o050), os.Chown(dir, 0, group))
	}
	if err != nil {
		return fmt.Errorf("make root the owner of %s: %w", dir, err)
	}
	printLine("configuration: made root the owner of %s; the witness node can still read it", dir)
	return nil
}
