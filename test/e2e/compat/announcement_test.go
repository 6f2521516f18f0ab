package main

import "testing"

func TestOnlyTheNewestUpgradeStepsAnnounceAChange(t *testing.T) {
	announced := readAnnouncement("# Changelog\n\n## Unreleased\n\n### Upgrade steps\n\n" +
		"1. Remove `--old` from `tool run`, and delete `fence.key` and `witness_gone`. Keep level.\n\n" +
		"### Changes\n\n`--quiet` is new.\n\n## 0.1.0\n\n### Upgrade steps\n\n1. Remove `--older`.\n")
	for feature, want := range map[string]bool{
		"tool run --old VALUE":              true,
		"key":                               true,
		"a.yaml:  .fence.key = true":        true,
		"witness_gone is a gauge":           true,
		"tool run --other VALUE":            false,
		"tool run --quiet":                  false,
		"tool run --older":                  false,
		"a.yaml:  .fence.level = run":       false,
		"witness_gone_total is a counter":   false,
		"witness_other has label something": false,
	} {
		if got := announced.covers(feature); got != want {
			t.Errorf("%q: announced is %t, want %t", feature, got, want)
		}
	}
}
