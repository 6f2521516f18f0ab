//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// configRefs are the paths inside the data directory that the configuration refers to. They come from the files and not
// from the server, which may be unable to start.
type configRefs struct {
	home string // the data directory as the configuration names it
	dir  string // where that directory is now

	included []string        // configuration files
	named    map[string]bool // other files, and directories of certificate revocation lists
	visited  map[string]bool
	logins   map[string]string // hba_file and ident_file
}

// configReferences follows this host's configuration through a data directory, which may have been moved to dir.
func (e *Engine) configReferences(dir string) *configRefs {
	c := &configRefs{home: e.cfg.DataDir, dir: dir, named: map[string]bool{}, visited: map[string]bool{}}
	base := filepath.Dir(e.adminFile())
	c.logins = map[string]string{
		"hba_file": filepath.Join(base, "pg_hba.conf"), "ident_file": filepath.Join(base, "pg_ident.conf"),
	}
	c.scan(e.adminFile(), c.settingLine)
	for name, value := range e.cfg.Settings {
		c.setting(strings.ToLower(name), value)
	}
	c.scan(e.path(autoConf), c.settingLine)
	for _, value := range e.cfg.ReplicationTLS {
		c.name(resolvePath(c.home, value))
	}
	for _, file := range c.logins {
		c.scan(file, c.loginLine)
	}
	return c
}

func (c *configRefs) has(name string) bool {
	return c.named[name] || c.named[filepath.Dir(name)+"/"] || slices.Contains(c.included, name)
}

func resolvePath(base, path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(base, path)
}

// inside returns a path relative to the data directory, if it lies there. The configuration may name that directory
// through a link.
func (c *configRefs) inside(path string) (string, bool) {
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		target, _ := os.Readlink(dir)
		if target != "" && resolvePath(filepath.Dir(dir), target) == c.home || sameFile(dir, c.home) {
			rel, err := filepath.Rel(dir, path)
			return rel, err == nil
		}
	}
	return "", false
}

// actual returns where a path is now.
func (c *configRefs) actual(path string) string {
	if rel, ok := c.inside(path); ok {
		return filepath.Join(c.dir, rel)
	}
	return path
}

func (c *configRefs) name(path string) {
	if rel, ok := c.inside(path); ok {
		c.named[rel] = true
	}
}

// scan passes each line of a configuration file to handle, with the file's directory.
func (c *configRefs) scan(file string, handle func(base, line string)) {
	if c.visited[file] {
		return
	}
	c.visited[file] = true
	if info, err := os.Stat(c.actual(file)); err != nil || !info.Mode().IsRegular() || info.Size() > maxOwnFileSize {
		return // A missing file refers to nothing.
	}
	if rel, ok := c.inside(file); ok {
		c.included = append(c.included, rel)
	}
	text, _ := os.ReadFile(c.actual(file))
	for line := range strings.Lines(string(text)) {
		handle(filepath.Dir(file), line)
	}
}

// include follows an include directive and reports whether key is one.
func (c *configRefs) include(key, path string, handle func(base, line string)) bool {
	switch key {
	case "include", "include_if_exists":
		c.scan(path, handle)
	case "include_dir":
		entries, _ := os.ReadDir(c.actual(path))
		for _, entry := range entries {
			if name := entry.Name(); strings.HasSuffix(name, ".conf") && !strings.HasPrefix(name, ".") {
				c.scan(filepath.Join(path, name), handle)
			}
		}
	default:
		return false
	}
	return true
}

func (c *configRefs) settingLine(base, line string) {
	if key, value := configLine(line); value != "" && !c.include(key, resolvePath(base, value), c.settingLine) {
		c.setting(key, value)
	}
}

// setting takes every word of a value for a possible file name, which also covers extensions and the scripts that
// commands run. Words that name no file have no effect.
func (c *configRefs) setting(key, value string) {
	path := resolvePath(c.home, value)
	switch key {
	case "hba_file", "ident_file":
		c.logins[key] = path
	case "ssl_crl_dir":
		if rel, ok := c.inside(path); ok {
			c.named[rel+"/"] = true
		}
	}
	c.name(path)
	separator := func(r rune) bool { return strings.ContainsRune(" \t\",;:=<|&()", r) }
	for word := range strings.FieldsFuncSeq(value, separator) {
		c.name(resolvePath(c.home, word))
	}
}

// loginLine handles a line of pg_hba.conf or pg_ident.conf, in which @name stands for a file of names.
func (c *configRefs) loginLine(base, line string) {
	fields := hbaFields(line)
	if len(fields) == 2 && c.include(fields[0], resolvePath(base, strings.Trim(fields[1], `"`)), c.loginLine) {
		return
	}
	for _, field := range fields {
		for word := range strings.SplitSeq(field, ",") {
			if file, ok := strings.CutPrefix(word, "@"); ok {
				c.scan(resolvePath(base, strings.Trim(file, `"`)), c.loginLine)
			}
		}
	}
}

// hbaFields splits a line of pg_hba.conf into fields, without its comment. Quotes and the commas of lists stay.
func hbaFields(line string) []string {
	var fields []string
	var field []byte
	quoted := false
	for _, b := range []byte(strings.TrimRight(line, "\r\n")) {
		if b == '#' && !quoted {
			break
		}
		quoted = quoted != (b == '"')
		switch {
		case quoted || b != ' ' && b != '\t':
			field = append(field, b)
		case len(field) > 0 && field[len(field)-1] != ',':
			fields, field = append(fields, string(field)), nil
		}
	}
	if len(field) > 0 {
		fields = append(fields, string(field))
	}
	return fields
}
