//go:build linux

package postgres

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// FreeCopy takes out of a copied data directory what the agent keeps in every managed one: the restart gate, which
// makes a start by anybody else a copy whose commits wait for ever. dir is the copy's data directory, configFile
// its configuration if that lies elsewhere. It says each thing that it does, and needs neither an agent nor a
// server that answers.
func FreeCopy(dir, configFile string, say func(string)) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return fmt.Errorf("find the data directory: %w", err)
	}
	info, err := os.Stat(filepath.Join(dir, "PG_VERSION"))
	if err != nil {
		return fmt.Errorf("%s is no data directory of PostgreSQL: %w", dir, err)
	}
	if file, err := readPidFile(dir); err == nil && serves(file.PID, dir) && startedByAgent(file.PID, dir) {
		return fmt.Errorf("the server of %s was started by an agent, which manages it; to take a pair apart use "+
			"witnessctl pair remove", dir)
	}
	if exists(filepath.Join(dir, agentDir, copyNotice)) {
		return fmt.Errorf("%s is not a copy that a base backup has made: an agent manages it, or did so where the whole "+
			"directory was copied from. To take a pair apart use witnessctl pair remove. If no agent on this host has this "+
			"directory in its configuration, delete the file %q in it and run this again", dir, agentDir+"/"+copyNotice)
	}
	files, err := owner.Open(dir, owner.Of(info, owner.User{UID: os.Geteuid(), GID: os.Getegid()}))
	if err != nil {
		return err
	}
	defer files.Close()
	c := freeing{files: files, dir: dir, say: say}
	if configFile == "" {
		configFile = filepath.Join(dir, "postgresql.conf")
	}
	for _, step := range []func() error{
		func() error { return c.configuration(configFile) }, // First: a server does not start without a file that it names.
		c.signal,
		c.agentFiles,
		c.reload,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	if !c.changed {
		say("nothing of an agent was found; nothing was changed")
	}
	return nil
}

type freeing struct {
	files   *owner.Files
	dir     string
	say     func(string)
	changed bool
}

func (c *freeing) did(format string, args ...any) {
	c.changed = true
	c.say(fmt.Sprintf(format, args...))
}

// configuration takes the agent's line out, whatever path it names, and the agent's file out of an included directory.
func (c *freeing) configuration(name string) error {
	text, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s is not there; name the copy's configuration with --config-file", name)
	}
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	if dir, _ := scanIncludes(name, text); dir != "" {
		err := os.Remove(filepath.Join(dir, includeName))
		if err == nil {
			c.did("deleted %s", filepath.Join(dir, includeName))
		} else if !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("delete the agent's file: %w", err)
		}
	}
	_, marker, _ := strings.Cut(includeLine(""), "#")
	var ours []string
	for line := range bytes.Lines(text) {
		if line := strings.TrimRight(string(line), "\r\n"); strings.HasSuffix(line, "#"+marker) {
			ours = append(ours, line)
		}
	}
	rest, found := withoutLines(text, ours...)
	if !found {
		return nil
	}
	info, err := os.Stat(name)
	if err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	root, err := os.OpenRoot(filepath.Dir(name))
	if err != nil {
		return fmt.Errorf("open the configuration's directory: %w", err)
	}
	defer root.Close()
	files := &owner.Files{Root: root, User: owner.Of(info, c.files.User)}
	if err := files.Replace(filepath.Base(name), rest, info.Mode().Perm(), true); err != nil {
		return fmt.Errorf("take the agent's line out of %s: %w", name, err)
	}
	c.did("took the agent's line out of %s", name)
	return nil
}

// signal lets the next start come up as a primary, or restore to the point that was asked for. A copy that follows
// somebody is meant to be one.
func (c *freeing) signal() error {
	if !c.files.Has(standbySignal) {
		return nil
	}
	auto, err := c.files.Root.ReadFile(autoConf)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("check for primary_conninfo: %w", err)
	}
	for line := range bytes.Lines(auto) {
		if key, value := configLine(string(line)); key == "primary_conninfo" && value != "" {
			c.say("left standby.signal: " + autoConf + " names a server to follow")
			return nil
		}
	}
	if err := c.files.Remove(standbySignal); err != nil {
		return err
	}
	c.did("deleted standby.signal: the next start is a primary's")
	return nil
}

func (c *freeing) agentFiles() error {
	if !c.files.Has(agentDir) {
		return nil
	}
	if err := c.files.Root.RemoveAll(agentDir); err != nil {
		return fmt.Errorf("delete the agent's files: %w", err)
	}
	c.did("deleted the agent's files (%s)", filepath.Join(c.dir, agentDir))
	return nil
}

// startedByAgent tells from a server's command line whether an agent has started it.
func startedByAgent(pid int, dir string) bool {
	line, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cmdline")
	return err == nil && strings.Contains(string(line), "config_file="+filepath.Join(dir, runFile)+"\x00")
}

// reload lets commits go that wait in a running server.
func (c *freeing) reload() error {
	if !c.changed {
		return nil
	}
	file, err := readPidFile(c.dir)
	if err != nil || !serves(file.PID, c.dir) {
		return nil //nolint:nilerr // It does not run.
	}
	p, err := process.Read(file.PID)
	if err == nil {
		err = p.Signal(unix.SIGHUP)
	}
	if err != nil {
		return fmt.Errorf("have the server read its configuration (select pg_reload_conf()): %w", err)
	}
	c.did("had the running server read its configuration: commits that waited are done. If it is still a copy, " +
		"promote it (pg_ctl promote, or select pg_promote())")
	return nil
}
