package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// addedDir holds files with a line for each exported name that the last release lacked: the name, and why it must be
// exported. A listed package or type covers its members.
const addedDir = "test/static/goapi/testdata/added"

// readAdded returns the names that the files in dir list.
func readAdded(dir string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(raw)) {
			switch words := strings.Fields(line); len(words) {
			case 0:
			case 1:
				return nil, fmt.Errorf("%s lists %s without a reason; add one after the name", file, words[0])
			default:
				names = append(names, words[0])
			}
		}
	}
	return names, nil
}

// findAdditions returns the new names that are not listed, and the listed names that are not new. Packages for outside
// programs may grow freely.
func findAdditions(current, released, listed []string) (unlisted, unused []string) {
	added := collectNames(current)
	for name := range collectNames(released) {
		delete(added, name)
	}
	unused = slices.DeleteFunc(slices.Clone(listed), func(name string) bool { return added[name] })
	for _, name := range slices.Sorted(maps.Keys(added)) {
		covers := func(outer string) bool { return name == outer || strings.HasPrefix(name, outer+".") }
		if !isForOutsidePrograms(name) && !slices.ContainsFunc(listed, covers) && !slices.ContainsFunc(unlisted, covers) {
			unlisted = append(unlisted, name)
		}
	}
	return unlisted, unused
}

func isForOutsidePrograms(name string) bool {
	top := name[:strings.IndexAny(name+".", "/.")]
	return top == "client" || top == "proto"
}

// collectNames returns the packages, declarations and members in the lines of [describeAPI], as package.Name.Member.
func collectNames(lines []string) map[string]bool {
	names := map[string]bool{}
	for _, line := range lines {
		words := slices.DeleteFunc(strings.Fields(line), func(word string) bool { return word == "promoted" })
		switch words[0] {
		case "package", "const", "var", "func", "type":
			names[words[1]] = true
		case "field", "method":
			names[strings.TrimPrefix(words[1], "*")+"."+words[2]] = true
		}
	}
	return names
}
