//go:build linux

package settings

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// Two common settings reach beyond the database, and are accepted only with values that the host's own administrator
// has made possible: libraries that are allowed and installed, and archiving by a command that is configured.
// PostgreSQL itself checks neither before its next start.
const (
	PreloadSetting = "shared_preload_libraries"
	ArchiveSetting = "archive_mode"
)

// listSetting reports whether ALTER SYSTEM takes a setting's elements as separate values.
func listSetting(name string) bool {
	return name == "search_path" || name == "temp_tablespaces" || name == PreloadSetting
}

// The first element of a list, quoted or not, and its separator. Only a file's name may have unquoted spaces.
var (
	firstIdentifier = regexp.MustCompile(`^\s*(?:"((?:[^"]|"")*)"|([^",\s][^,\s]*))\s*(,|$)`)
	firstFileName   = regexp.MustCompile(`^\s*(?:"((?:[^"]|"")*)"|([^",\s][^,]*?))\s*(,|$)`)
)

// parseList returns the elements that PostgreSQL reads from a list setting in a file, or nil if the syntax is invalid.
// ALTER SYSTEM quotes each element, so unquoted identifiers must be folded to lower case here.
func parseList(name, value string) []string {
	first := firstIdentifier
	fold := lowerASCII
	if name == PreloadSetting {
		first = firstFileName
		fold = func(c rune) rune { return c }
	}
	elements := []string{}
	for more := strings.Trim(value, " \t") != ""; more; {
		m := first.FindStringSubmatch(value)
		if m == nil {
			return nil
		}
		elements = append(elements, strings.ReplaceAll(m[1], `""`, `"`)+strings.Map(fold, m[2]))
		value = value[len(m[0]):]
		more = m[3] != ""
	}
	return elements
}

func lowerASCII(c rune) rune {
	if c >= 'A' && c <= 'Z' {
		return c - 'A' + 'a'
	}
	return c
}

func parseLibraries(value string) []string { return parseList(PreloadSetting, value) }

// splitValue returns the arguments of ALTER SYSTEM for a value. It cannot store an empty list, but an empty name has
// the same effect.
func splitValue(name, value string) []string {
	elements := parseList(name, value)
	switch {
	case !listSetting(name) || elements == nil:
		return []string{value}
	case len(elements) == 0:
		return []string{""}
	}
	return elements
}

// sameValue compares two values of a setting, of which nil is "not set". PostgreSQL rewrites a list.
func sameValue(name string, a, b *string) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.Equal(splitValue(name, *a), splitValue(name, *b))
}

// refusedArchiveMode returns why a value of archive_mode is refused on this host, or "".
func refusedArchiveMode(ask sqlconn.BoundQueryFunc, value string) (string, error) {
	switch strings.ToLower(value) {
	case "off", "false", "no", "0":
		return "", nil
	case "on", "true", "yes", "1":
	default:
		return `only on and off can be set for both hosts; with "always" both would archive the same files`, nil
	}
	// The files count, because the restart will read them.
	commands, err := sqlconn.Column(ask(`select distinct on (lower(name)) setting from pg_file_settings
		where lower(name) in ('archive_command', 'archive_library') order by lower(name), seqno desc`))
	if err != nil || slices.ContainsFunc(commands, func(c string) bool { return c != "" }) {
		return "", err
	}
	return "this host has no archive_command, so WAL would fill its disk; set one in each host's own configuration " +
		"first, because it runs a program", nil
}

// refusedPreload returns why a value of shared_preload_libraries is refused on this host, or "".
func (s *Applier) refusedPreload(ask sqlconn.BoundQueryFunc, value string) (string, error) {
	dir, err := sqlconn.Column(ask("select setting from pg_config where name = 'PKGLIBDIR'"))
	if err != nil {
		return "", err
	}
	own, err := s.ownPreload(ask)
	if err != nil {
		return "", err
	}
	return refusedLibraries(parseLibraries(value), parseLibraries(own), s.Inst.Cfg.AllowedLibraries, dir[0]), nil
}

// ownPreload returns the value that this host would have without the pair's.
func (s *Applier) ownPreload(ask sqlconn.BoundQueryFunc) (string, error) {
	shared, err := s.LoadShared()
	if err != nil {
		return "", err
	}
	former, replaced := shared[PreloadSetting]
	if former != nil {
		return *former, nil
	}
	rows, err := ask("select setting, sourcefile from pg_file_settings where lower(name) = $1 order by seqno desc",
		PreloadSetting)
	for _, row := range rows {
		if !replaced || filepath.Base(row.Text(1)) != pgconf.AutoConf {
			return row.Text(0), nil
		}
	}
	return "", err
}

// refusedLibraries checks a list against the libraries that the host preloads by itself, allows, and has in dir.
// The host's own must stay: the data may need them, or an auditor.
func refusedLibraries(want, own, allowed []string, dir string) string {
	if len(want) == 0 {
		return "the list is empty; use --unset"
	}
	for _, name := range own {
		if !slices.Contains(want, name) {
			return fmt.Sprintf("this host's own configuration preloads %s; add it to the list", name)
		}
	}
	for _, name := range want {
		switch info, err := os.Stat(filepath.Join(dir, name+".so")); {
		case slices.Contains(own, name):
		case !instance.IsLibraryName(name):
			return fmt.Sprintf("%q is not the plain name of a library, such as pg_stat_statements", name)
		case name == "sepgsql":
			return "sepgsql locks every client out of a database that was not prepared for it"
		case err != nil || !info.Mode().IsRegular():
			return fmt.Sprintf("%s.so is not installed in %s, so the server would not start; install it on both hosts",
				name, dir)
		case !slices.Contains(allowed, name):
			return name + " would run code on the host; add it to allowed_libraries in each host's witness-agent.yaml"
		}
	}
	return ""
}
