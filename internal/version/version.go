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

// Build is what a program was built from.
type Build struct {
	Tag      string // v1.2.3; empty: the commit has none
	Commit   string // empty: not known, as in a build from an archive of the source
	Modified bool   // the source was not that of the commit
}

// Current is the program that runs.
func Current() Build {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return Build{}
	}
	return fromBuildInfo(info)
}

const (
	commitDigits = 12 // as Go's own versions have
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
	// Where there is no tag Go makes a version of the commit's time and name.
	if b.Tag == "(devel)" || b.Commit != "" && strings.HasSuffix(b.Tag, "-"+shortCommit(b.Commit)) {
		b.Tag = ""
	}
	return b
}

func shortCommit(commit string) string { return commit[:min(len(commit), commitDigits)] }

// String is "v1.2.3 (0123456789ab)", with "modified" behind the commit if the source was.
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

// Platform is the system that the program was built for.
func Platform() string { return runtime.GOOS + "/" + runtime.GOARCH }
