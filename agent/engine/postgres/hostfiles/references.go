//go:build linux

package hostfiles

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// ConfigRefs are the paths inside the data directory that the configuration refers to. They come from the files and not
// from the server, which may be unable to start.
type ConfigRefs struct {
	home string // the data directory as the configuration names it
	dir  string // where that directory is now

	Included     []string        // configuration files
	SettingFiles []string        // those that postgresql.conf includes
	named        map[string]bool // other files, and directories of certificate revocation lists
	logDir       string
	visited      map[string]bool
	logins       map[string]string // hba_file and ident_file
}

// ConfigReferences follows this host's configuration through a data directory, which may have been moved to dir.
func ConfigReferences(e *instance.Instance, dir string) *ConfigRefs {
	c := &ConfigRefs{home: e.Cfg.DataDir, dir: dir, named: map[string]bool{}, visited: map[string]bool{}}
	base := filepath.Dir(e.AdminFile())
	c.logins = map[string]string{
		"hba_file": filepath.Join(base, "pg_hba.conf"), "ident_file": filepath.Join(base, "pg_ident.conf"),
	}
	c.scanFile(e.AdminFile(), c.settingLine)
	c.SettingFiles = slices.Clone(c.Included)
	for name, value := range e.Cfg.Settings {
		c.addSetting(strings.ToLower(name), value)
	}
	c.scanFile(e.Path(pgconf.AutoConf), c.settingLine)
	for _, value := range e.Cfg.ReplicationTLS {
		c.addPath(resolvePath(c.home, value))
	}
	for _, file := range c.logins {
		c.scanFile(file, c.loginLine)
	}
	return c
}

func (c *ConfigRefs) has(name string) bool {
	return c.named[name] || c.named[filepath.Dir(name)+"/"] || slices.Contains(c.Included, name)
}

func resolvePath(base, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(base, path)
}

// relativePath returns a path relative to the data directory, if it lies there. The configuration may name that
// directory through a link.
func (c *ConfigRefs) relativePath(path string) (string, bool) {
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		target, _ := os.Readlink(dir)
		if (target != "" && resolvePath(filepath.Dir(dir), target) == c.home) || filesys.SameFile(dir, c.home) {
			rel, err := filepath.Rel(dir, path)
			return rel, err == nil
		}
	}
	return "", false
}

// currentPath maps a path to its location after the data directory was moved.
func (c *ConfigRefs) currentPath(path string) string {
	if rel, ok := c.relativePath(path); ok {
		return filepath.Join(c.dir, rel)
	}
	return path
}

func (c *ConfigRefs) addPath(path string) {
	if rel, ok := c.relativePath(path); ok {
		c.named[rel] = true
	}
}

// scanFile passes each line of a configuration file to handle, with the file's directory.
func (c *ConfigRefs) scanFile(file string, handle func(base, line string)) {
	if c.visited[file] {
		return
	}
	c.visited[file] = true
	if info, err := os.Stat(c.currentPath(file)); err != nil || !info.Mode().IsRegular() || info.Size() > maxOwnFileSize {
		return // A missing file refers to nothing.
	}
	if rel, ok := c.relativePath(file); ok {
		c.Included = append(c.Included, rel)
	}
	text, _ := os.ReadFile(c.currentPath(file))
	for line := range strings.Lines(string(text)) {
		handle(filepath.Dir(file), line)
	}
}

// followInclude follows an include directive and reports whether key is one.
func (c *ConfigRefs) followInclude(key, path string, handle func(base, line string)) bool {
	switch key {
	case "include", "include_if_exists":
		c.scanFile(path, handle)
	case "include_dir":
		entries, _ := os.ReadDir(c.currentPath(path))
		for _, entry := range entries {
			if name := entry.Name(); strings.HasSuffix(name, ".conf") && !strings.HasPrefix(name, ".") {
				c.scanFile(filepath.Join(path, name), handle)
			}
		}
	default:
		return false
	}
	return true
}

func (c *ConfigRefs) settingLine(base, line string) {
	if key, value := pgconf.ParseLine(line); value != "" &&
		!c.followInclude(key, resolvePath(base, value), c.settingLine) {
		c.addSetting(key, value)
	}
}

// addSetting takes every word of a value for a possible file name, which also covers extensions and the scripts that
// commands run. Words that name no file have no effect.
func (c *ConfigRefs) addSetting(key, value string) {
	path := resolvePath(c.home, value)
	switch key {
	case "hba_file", "ident_file":
		c.logins[key] = path
	case "log_directory":
		c.logDir = value
	case "ssl_crl_dir":
		if rel, ok := c.relativePath(path); ok {
			c.named[rel+"/"] = true
		}
	}
	c.addPath(path)
	separator := func(r rune) bool { return strings.ContainsRune(" \t\",;:=<|&()", r) }
	for word := range strings.FieldsFuncSeq(value, separator) {
		c.addPath(resolvePath(c.home, word))
	}
}

// loginLine handles a line of pg_hba.conf or pg_ident.conf, in which @name stands for a file of names.
func (c *ConfigRefs) loginLine(base, line string) {
	fields := pgconf.HBAFields(line)
	if len(fields) == 2 && c.followInclude(fields[0], resolvePath(base, strings.Trim(fields[1], `"`)), c.loginLine) {
		return
	}
	for _, field := range fields {
		for word := range strings.SplitSeq(field, ",") {
			if file, ok := strings.CutPrefix(word, "@"); ok {
				c.scanFile(resolvePath(base, strings.Trim(file, `"`)), c.loginLine)
			}
		}
	}
}
