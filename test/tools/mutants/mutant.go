package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// mutant is one planted bug.
type mutant struct {
	name       string
	rules      string // the rules that it breaks, space-separated
	assumption string // the false assumption that could lead an engineer to write this bug
	edits      []edit
	commands   []command // the commands that catch it fastest
}

// edit replaces text in a file. The old text must occur exactly once. It should include no comment or message, so
// that rewording does not break it.
type edit struct{ file, old, new string }

// The numbers of the last rules, R for pairs and C for corosync clusters.
const (
	lastRule        = 32
	lastClusterRule = 6
)

// checkTable returns an error if the table no longer matches the code, or if a rule has no mutant.
func checkTable(all []mutant) error {
	var errs []error
	names := map[string]bool{}
	rules := map[string]bool{}
	for _, m := range all {
		switch {
		case names[m.name]:
			errs = append(errs, fmt.Errorf("duplicate mutant name %s", m.name))
		case m.assumption == "" || len(m.edits) == 0 || len(m.commands) == 0 || m.rules == "":
			errs = append(errs, fmt.Errorf("%s lacks rules, an assumption, edits or commands", m.name))
		}
		names[m.name] = true
		for rule := range strings.FieldsSeq(m.rules) {
			rules[rule] = true
		}
		if _, err := m.applyEdits(); err != nil {
			errs = append(errs, err)
		}
	}
	for prefix, last := range map[string]int{"R": lastRule, "C": lastClusterRule} {
		for n := range last {
			if rule := fmt.Sprint(prefix, n+1); !rules[rule] {
				errs = append(errs, fmt.Errorf("no mutant breaks %s", rule))
			}
		}
	}
	return errors.Join(errs...)
}

// applyEdits returns the mutated contents of the edited files, by path.
func (m mutant) applyEdits() (map[string]string, error) {
	changed := map[string]string{}
	for _, e := range m.edits {
		raw, err := os.ReadFile(e.file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		if n := strings.Count(string(raw), e.old); n != 1 || e.old == e.new {
			return nil, fmt.Errorf("%s: %s contains the old text %d times, want 1:\n%s", m.name, e.file, n, e.old)
		}
		text, edited := changed[e.file]
		if !edited {
			text = string(raw)
		}
		changed[e.file] = strings.Replace(text, e.old, e.new, 1)
	}
	return changed, nil
}

// editedPackages returns the directories of the edited files.
func (m mutant) editedPackages() []string {
	var dirs []string
	for _, e := range m.edits {
		if dir := "./" + filepath.ToSlash(filepath.Dir(e.file)); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// writeOverlay writes the mutated files into dir and returns the path of the JSON file for `go build -overlay`.
func (m mutant) writeOverlay(root, dir string) (string, error) {
	changed, err := m.applyEdits()
	if err != nil {
		return "", err
	}
	var overlay struct{ Replace map[string]string }
	overlay.Replace = map[string]string{}
	for file, text := range changed {
		mutatedPath := filepath.Join(dir, strings.ReplaceAll(filepath.ToSlash(file), "/", "-"))
		if err := os.WriteFile(mutatedPath, []byte(text), 0o600); err != nil {
			return "", err
		}
		overlay.Replace[filepath.Join(root, file)] = mutatedPath
	}
	raw, err := json.Marshal(overlay)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, raw, 0o600)
}
