//go:build linux

package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// FreeCopy removes the restart gate from a copy of a managed data directory. With the gate, the copy starts as a
// standby, and its commits hang after a promotion. configFile is its postgresql.conf if that is outside dir. Each
// change is passed to report. Neither an agent nor a running server is needed.
func FreeCopy(dir, configFile string, report func(string)) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return fmt.Errorf("find the data directory: %w", err)
	}
	info, err := os.Stat(filepath.Join(dir, "PG_VERSION"))
	if err != nil {
		return fmt.Errorf("%s is not a PostgreSQL data directory: %w", dir, err)
	}
	if file, err := postmaster.ReadPidFile(dir); err == nil && postmaster.InDataDir(file.PID, dir) &&
		postmaster.StartedByAgent(file.PID, dir) {
		return fmt.Errorf("the server of %s was started by an agent, which manages it; to remove a pair, use witnessctl "+
			"pair remove", dir)
	}
	if filesys.Exists(filepath.Join(dir, pgconf.AgentDir, pgconf.CopyNotice)) {
		return fmt.Errorf("%s was not restored from a base backup: an agent manages it, or managed the directory that "+
			"it was copied from. To remove a pair, use witnessctl pair remove. If no agent on this host is configured "+
			"with this directory, delete the file %q in it and run this again", dir,
			pgconf.AgentDir+"/"+pgconf.CopyNotice)
	}
	files, err := dbuser.Open(dir, dbuser.Of(info, dbuser.User{UID: os.Geteuid(), GID: os.Getegid()}))
	if err != nil {
		return err
	}
	defer files.Close()
	c := freer{files: files, dir: dir, report: report}
	if configFile == "" {
		configFile = filepath.Join(dir, "postgresql.conf")
	}
	for _, step := range []func() error{
		func() error { return c.removeInclude(configFile) }, // First: a missing include prevents a start.
		c.removeSignal,
		c.agentFiles,
		c.reload,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	if !c.changed {
		report("nothing was changed: no agent files were found")
	}
	return nil
}

type freer struct {
	files   *dbuser.Files
	dir     string
	report  func(string)
	changed bool
}

func (c *freer) reportChange(format string, args ...any) {
	c.changed = true
	c.report(fmt.Sprintf(format, args...))
}

// readConfig follows a link only with the rights of the data directory's owner, as the server does. That user may have
// created the link, and must not make root act on a file that the user cannot read.
func (c *freer) readConfig(name string) (text []byte, err error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err == nil {
		defer f.Close()
		return io.ReadAll(f)
	}
	if !errors.Is(err, unix.ELOOP) {
		return nil, err
	}
	user, err := c.findOwner()
	if err != nil {
		return nil, err
	}
	err = user.Do(func() error {
		text, err = os.ReadFile(name)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("follow a link as the owner of %s: %w; name its target with --config-file", c.dir, err)
	}
	return text, nil
}

// findOwner returns the data directory's owner, who need not have an account on this host.
func (c *freer) findOwner() (dbuser.User, error) {
	info, err := c.files.Root.Stat(".")
	if err != nil {
		return dbuser.User{}, err
	}
	user := dbuser.Of(info, c.files.User)
	if user.UID == 0 || os.Geteuid() != 0 {
		return user, nil
	}
	if known, err := dbuser.LookupAccountID(user.UID); err == nil {
		return dbuser.Lookup(known.Username, "PostgreSQL")
	}
	user.Credential = &syscall.Credential{Uid: uint32(user.UID), Gid: uint32(user.GID)}
	return user, nil
}

// removeInclude removes the agent's include line, regardless of its path, and the agent's file in an included
// directory.
func (c *freer) removeInclude(name string) error {
	text, err := c.readConfig(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s does not exist; specify the copy's configuration with --config-file", name)
	}
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	if err := checkUnmanaged(text, name); err != nil {
		return err
	}
	if dir, _ := pgconf.ScanIncludes(name, text); dir != "" {
		included, _ := c.readConfig(filepath.Join(dir, pgconf.IncludeName))
		if err := checkUnmanaged(included, filepath.Join(filepath.Dir(dir), filepath.Base(name))); err != nil {
			return err
		}
		err := os.Remove(filepath.Join(dir, pgconf.IncludeName))
		if err == nil {
			c.reportChange("deleted %s", filepath.Join(dir, pgconf.IncludeName))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("delete the agent's file: %w", err)
		}
	}
	_, marker, _ := strings.Cut(pgconf.IncludeLine(""), "#")
	var ours []string
	for line := range bytes.Lines(text) {
		if line := strings.TrimRight(string(line), "\r\n"); strings.HasSuffix(line, "#"+marker) {
			ours = append(ours, line)
		}
	}
	rest, found := pgconf.WithoutLines(text, ours...)
	if !found {
		return nil
	}
	if err := dbuser.Rewrite(name, rest, c.files.User); err != nil {
		return fmt.Errorf("remove the agent's line from %s: %w", name, err)
	}
	c.reportChange("removed the agent's line from %s", name)
	return nil
}

// configReference matches the configuration file in postmaster.opts, and the one that the agent's run file includes.
var configReference = regexp.MustCompile(`(?:config[-_]file=|include ')([^"']+)`)

// checkUnmanaged refuses the configuration file of the managed instance whose restart gate text includes. A copy of
// that file has the same text, so only the instance can tell which one it uses.
func checkUnmanaged(text []byte, name string) error {
	for line := range bytes.Lines(text) {
		_, path := pgconf.ParseLine(string(line))
		dir, isGate := strings.CutSuffix(path, "/"+pgconf.RestFile)
		if !isGate || !filesys.Exists(filepath.Join(dir, pgconf.AgentDir, pgconf.CopyNotice)) {
			continue
		}
		options, _ := os.ReadFile(filepath.Join(dir, "postmaster.opts"))
		run, _ := os.ReadFile(filepath.Join(dir, pgconf.RunFile))
		for _, m := range configReference.FindAllSubmatch(append(options, run...), -1) {
			if filesys.SameFile(string(m[1]), name) {
				return fmt.Errorf("%s configures %s, which an agent manages; give the copy its own configuration and "+
					"include directory, and specify it with --config-file", name, dir)
			}
		}
	}
	return nil
}

// removeSignal removes standby.signal, so that the server starts as a primary or recovers to its target. The file stays
// if primary_conninfo is set.
func (c *freer) removeSignal() error {
	if !c.files.Has(pgconf.StandbySignal) {
		return nil
	}
	auto, err := c.files.Root.ReadFile(pgconf.AutoConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check for primary_conninfo: %w", err)
	}
	for line := range bytes.Lines(auto) {
		if key, value := pgconf.ParseLine(string(line)); key == "primary_conninfo" && value != "" {
			c.report("left standby.signal: " + pgconf.AutoConf + " names a server to follow")
			return nil
		}
	}
	if err := c.files.Remove(pgconf.StandbySignal); err != nil {
		return err
	}
	c.reportChange("deleted standby.signal: the server will start as a primary")
	return nil
}

func (c *freer) agentFiles() error {
	if !c.files.Has(pgconf.AgentDir) {
		return nil
	}
	if err := c.files.Root.RemoveAll(pgconf.AgentDir); err != nil {
		return fmt.Errorf("delete the agent's files: %w", err)
	}
	c.reportChange("deleted the agent's files (%s)", filepath.Join(c.dir, pgconf.AgentDir))
	return nil
}

// reload releases the commits that wait in a running server.
func (c *freer) reload() error {
	if !c.changed {
		return nil
	}
	file, err := postmaster.ReadPidFile(c.dir)
	if err != nil || !postmaster.InDataDir(file.PID, c.dir) {
		return nil //nolint:nilerr // It does not run.
	}
	p, err := process.Read(file.PID)
	if err == nil {
		err = p.Signal(unix.SIGHUP)
	}
	if err != nil {
		return fmt.Errorf("reload the server (select pg_reload_conf()): %w", err)
	}
	c.reportChange("reloaded the running server, which released waiting commits. If it is still a standby, promote " +
		"it (pg_ctl promote, or select pg_promote())")
	return nil
}
