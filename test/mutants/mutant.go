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
	name    string
	rules   string // the rules that it breaks, space-separated
	thought string // the false assumption that could lead an engineer to write this bug
	edits   []edit
	tries   []try // the commands that catch it fastest
}

// edit replaces text in a file. The old text must occur exactly once. It should include no comment or message, so
// that rewording does not break it.
type edit struct{ file, old, new string }

// lastRule is the number of the last rule of the protocol.
const lastRule = 18

// checkTable returns an error if the table no longer matches the code, or if a rule has no mutant.
func check(all []mutant) error {
	var wrong []error
	names := map[string]bool{}
	rules := map[string]bool{}
	for _, m := range all {
		switch {
		case names[m.name]:
			wrong = append(wrong, fmt.Errorf("duplicate mutant name %s", m.name))
		case m.thought == "" || len(m.edits) == 0 || len(m.tries) == 0 || m.rules == "":
			wrong = append(wrong, fmt.Errorf("%s lacks rules, an assumption, edits or commands", m.name))
		}
		names[m.name] = true
		for rule := range strings.FieldsSeq(m.rules) {
			rules[rule] = true
		}
		if _, err := m.apply(); err != nil {
			wrong = append(wrong, err)
		}
	}
	for n := range lastRule {
		if rule := fmt.Sprintf("R%d", n+1); !rules[rule] {
			wrong = append(wrong, fmt.Errorf("no mutant breaks %s", rule))
		}
	}
	return errors.Join(wrong...)
}

// applyEdits returns the mutated contents of the edited files, by path.
func (m mutant) apply() (map[string]string, error) {
	changed := map[string]string{}
	for _, e := range m.edits {
		raw, err := os.ReadFile(e.file)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", m.name, err)
		}
		if n := strings.Count(string(raw), e.old); n != 1 || e.old == e.new {
			return nil, fmt.Errorf("%s: %s contains the old text %d times, want 1:\n%s", m.name, e.file, n, e.old)
		}
		text, again := changed[e.file]
		if !again {
			text = string(raw)
		}
		changed[e.file] = strings.Replace(text, e.old, e.new, 1)
	}
	return changed, nil
}

// editedPackages returns the directories of the edited files.
func (m mutant) packages() []string {
	var dirs []string
	for _, e := range m.edits {
		if dir := "./" + filepath.ToSlash(filepath.Dir(e.file)); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// writeOverlay writes the mutated files into dir and returns the path of the JSON file for `go build -overlay`.
func (m mutant) overlay(root, dir string) (string, error) {
	changed, err := m.apply()
	if err != nil {
		return "", err
	}
	var overlay struct{ Replace map[string]string }
	overlay.Replace = map[string]string{}
	for file, text := range changed {
		instead := filepath.Join(dir, strings.ReplaceAll(filepath.ToSlash(file), "/", "-"))
		if err := os.WriteFile(instead, []byte(text), 0o600); err != nil {
			return "", err
		}
		overlay.Replace[filepath.Join(root, file)] = instead
	}
	raw, err := json.Marshal(overlay)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, raw, 0o600)
}
