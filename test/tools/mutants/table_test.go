package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestTableMatchesCode checks, without building anything, that every edit applies and every named test exists.
func TestTableMatchesCode(t *testing.T) {
	t.Chdir("../../..")
	if err := checkTable(allMutants()); err != nil {
		t.Error(err)
	}
	tests := map[string][]string{}
	for _, s := range allSuites() {
		files, _ := filepath.Glob(filepath.Join(s.pkg, "*_test.go"))
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, match := range regexp.MustCompile(`func (Test\w+)\(`).FindAllStringSubmatch(string(text), -1) {
				tests[s.name] = append(tests[s.name], match[1])
			}
		}
	}
	for _, m := range allMutants() {
		for _, c := range m.commands {
			pattern := strings.TrimPrefix(c.args[0], "-test.run=")
			if !slices.ContainsFunc(tests[c.suite], regexp.MustCompile(pattern).MatchString) {
				t.Errorf("%s: suite %s has no test %s", m.name, c.suite, pattern)
			}
		}
	}
}
