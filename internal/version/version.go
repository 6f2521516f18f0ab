// Package version reports the release tag, commit and modified flag from Go's build information, in the format
// used by both the API and the command line.
package version

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

// Build identifies the source of a binary.
type Build struct {
	Tag      string // v1.2.3; empty for an untagged commit
	Commit   string // empty if unknown, as in a build from a source archive
	Modified bool   // the source had uncommitted changes
}

// Current returns the build of the running binary.
func Current() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return Build{}
	}
	return fromBuildInfo(info)
}

const (
	commitDigits = 12 // as in Go's pseudo-versions
	dirty        = "+dirty"
)

func fromBuildInfo(info *debug.BuildInfo) Build {
	var b Build
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	b.Tag = strings.TrimSuffix(info.Main.Version, dirty)
	// Without a tag, Go derives a pseudo-version from the commit's time and hash.
	if b.Tag == "(devel)" || b.Commit != "" && strings.HasSuffix(b.Tag, "-"+shortCommit(b.Commit)) {
		b.Tag = ""
	}
	return b
}

func shortCommit(commit string) string { return commit[:min(len(commit), commitDigits)] }

// String returns "v1.2.3 (0123456789ab)", with "modified" after the commit if there were uncommitted changes.
func (b Build) String() string {
	commit := cmp.Or(shortCommit(b.Commit), "commit unknown")
	switch {
	case b.Commit == "" && b.Tag != "":
		return b.Tag
	case b.Modified:
		commit += ", modified"
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(b.Tag, "unreleased"), commit)
}

// Line returns the output of a program's version command.
func Line(program string) string {
	return fmt.Sprintf("%s %v, %s, %s", program, Current(), runtime.Version(), Platform())
}

// Platform returns the platform that the binary was built for.
func Platform() string { return runtime.GOOS + "/" + runtime.GOARCH }
