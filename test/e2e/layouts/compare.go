//go:build linux

package main

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/lab"
)

const (
	manualPage  = "docs/reference/hosts.md"
	listHeading = "\n## What changes\n"
)

// difference is a fact that has changed. Its kind is worded as in the manual's list.
type difference struct{ kind, subject, detail string }

func (d difference) String() string { return fmt.Sprintf("%s %s: %s", d.kind, d.subject, d.detail) }

// compare returns the differences in a stable order. A new or missing directory stands for everything in it.
func compare(before, after facts) (list []difference) {
	for f, old := range before {
		now, exists := after[f]
		switch {
		case exists && now == old:
		case exists && f.kind == kindContent:
			list = append(list, compareLines(f.subject, old, now))
		case exists && f.kind == kindFile:
			list = append(list, difference{"attributes", f.subject, old + ", now " + now})
		case exists || f.kind == kindSetting:
			list = append(list, difference{f.kind, f.subject, fmt.Sprintf("%q, now %q", old, now)})
		case !isImplied(f, before, after):
			list = append(list, difference{"missing " + f.kind, f.subject, old})
		}
	}
	for f, now := range after {
		switch _, existed := before[f]; {
		case existed:
		case f.kind == kindSetting:
			list = append(list, difference{f.kind, f.subject, fmt.Sprintf("the default, now %q", now)})
		case !isImplied(f, after, before):
			list = append(list, difference{"new " + f.kind, f.subject, now})
		}
	}
	slices.SortFunc(list, func(a, b difference) int { return cmp.Compare(a.String(), b.String()) })
	return list
}

// isImplied reports whether a fact that only one side has follows from another difference.
func isImplied(f fact, with, without facts) bool {
	for other, dir := range without {
		if other.kind == kindLocation && dir == f.subject {
			return true // It has lost its name to another directory.
		}
	}
	parent := fact{kindFile, path.Dir(f.subject)}
	return f.kind == kindContent || f.kind == kindFile && with[parent] != "" && without[parent] == ""
}

func compareLines(file, before, after string) difference {
	old := slices.Collect(strings.Lines(before))
	var added []string
	for line := range strings.Lines(after) {
		if len(old) > 0 && line == old[0] {
			old = old[1:]
		} else {
			added = append(added, line)
		}
	}
	if len(old) > 0 {
		return difference{kindContent, file, fmt.Sprintf("lacks %.100q", old[0])}
	}
	return difference{"added lines", file, fmt.Sprintf("%.200q", strings.Join(added, ""))}
}

// change is one name in a row of the manual's list.
type change struct {
	kind    string
	subject *regexp.Regexp
	when    string
}

// The values of the column "when".
const (
	whenSetUp      = "from setup on"
	whenPaired     = "in a pair"
	whenUnset      = "in a pair, unless you set it"
	whenLoopback   = "if it listened only on loopback"
	whenNotInFiles = "if its files have other addresses"
	whenMirror     = "on the first mirror"
	whenUpgraded   = "after an upgrade"
)

var codeSpan = regexp.MustCompile("`([^`]+)`")

// readList returns the changes that the manual permits for an engine.
func readList(file, title string) (list []change, err error) {
	page, err := lab.ReadManual(file)
	if err != nil {
		return nil, err
	}
	_, section, _ := strings.Cut(page.Text, listHeading)
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		if len(cells) != 5 || cells[0] != title && cells[0] != "both" {
			continue
		}
		for _, name := range codeSpan.FindAllStringSubmatch(cells[2], -1) {
			pattern := strings.NewReplacer(`\*`, ".*", "MAJOR", `\d+`).Replace(regexp.QuoteMeta(name[1]))
			for kind := range strings.SplitSeq(cells[1], ", ") {
				list = append(list, change{kind, regexp.MustCompile("^" + pattern + "$"), cells[3]})
			}
		}
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%s lists no changes for %s", file, title)
	}
	return list, nil
}

// isListed reports whether a row for one of the circumstances permits the difference.
func isListed(list []change, d difference, circumstances map[string]bool) bool {
	return slices.ContainsFunc(list, func(c change) bool {
		return c.kind == d.kind && c.subject.MatchString(d.subject) && circumstances[c.when]
	})
}
