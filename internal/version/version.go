// Package version reports the release and the commit of the running binary, in the format used by both the API and
// the command line. The release number is in the file VERSION, which also names the packages; a build needs no git tag.
package version

import (
	"cmp"
	_ "embed"
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"
)

//go:embed VERSION
var versionFile string

// number returns the release number, such as 1.2.3.
func number() string { return strings.TrimSpace(versionFile) }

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

// pseudoVersion matches the time and commit from which Go derives a version if there is no tag.
var pseudoVersion = regexp.MustCompile(`[-.]\d{14}-([0-9a-f]{12})$`)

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
	module := strings.TrimSuffix(info.Main.Version, dirty)
	if match := pseudoVersion.FindStringSubmatch(module); match != nil {
		b.Commit = cmp.Or(b.Commit, match[1]) // go install records the commit nowhere else
	} else if module != "(devel)" {
		b.Tag = module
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
	return fmt.Sprintf("%s (%s)", cmp.Or(b.Tag, "v"+number()), commit)
}

// Line returns the output of a program's version command.
func Line(program string) string {
	return fmt.Sprintf("%s %v, %s, %s", program, Current(), runtime.Version(), Platform())
}

// Platform returns the platform that the binary was built for.
func Platform() string { return runtime.GOOS + "/" + runtime.GOARCH }
