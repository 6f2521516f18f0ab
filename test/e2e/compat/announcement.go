package main

import (
	"regexp"
	"strings"
)

// announcement is the set of words that the changelog's newest upgrade steps have in backticks.
type announcement map[string]bool

var (
	upgradeSteps = regexp.MustCompile(`(?s)\n### Upgrade steps\n(.*?)(?:\n##|$)`)
	inBackticks  = regexp.MustCompile("`[^`]+`")
	identifier   = regexp.MustCompile(`[\w-]+`)
	// featureName finds a flag, the key of a setting, a label, a metric, or else a command or key.
	featureName = regexp.MustCompile(`(--[\w-]+)|(\w+)(?:\[\d+\])? = |has label (\w+)|(\w+) is a |([\w-]+)$`)
)

func readAnnouncement(changelog string) announcement {
	_, releases, _ := strings.Cut(changelog, "\n## ")
	newest, _, _ := strings.Cut(releases, "\n## ")
	words := announcement{}
	for _, code := range inBackticks.FindAllString(upgradeSteps.FindString(newest), -1) {
		for _, word := range identifier.FindAllString(code, -1) {
			words[word] = true
		}
	}
	return words
}

// covers reports whether the upgrade steps name a feature.
func (a announcement) covers(feature string) bool {
	groups := featureName.FindStringSubmatch(feature)
	return groups != nil && a[strings.Join(groups[1:], "")]
}
