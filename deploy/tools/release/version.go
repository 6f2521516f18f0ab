package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"
)

// versionFile holds the release number, which the programs embed.
const versionFile = "internal/version/VERSION"

// A version identifies a build. The suffix makes package managers treat a later commit as an upgrade. A tagged commit
// has it too, or it would sort below the commits before it that have the same number.
type version struct {
	number string // 1.2.3, or 1.3.0-rc.1 for a release candidate
	suffix string // the commit's time and hash, 20261221175500.0123456789ab; empty in a source archive
	time   time.Time
}

// String returns a form that dpkg and rpm sort correctly: 1.3.0~rc.1 before 1.3.0, and 1.2.3+... after 1.2.3.
func (v version) String() string {
	s := strings.Replace(v.number, "-", "~", 1)
	if v.hasCommit() {
		s += "+" + v.suffix
	}
	return s
}

func (v version) hasCommit() bool { return v.suffix != "" }

// readVersion returns the version of the source in the working directory.
func readVersion(ctx context.Context) (version, error) {
	text, err := os.ReadFile(versionFile)
	if err != nil {
		return version{}, fmt.Errorf("read the release number: %w", err)
	}
	number := strings.TrimSpace(string(text))
	// Asking git instead would find any repository that a source archive was unpacked in.
	if _, err := os.Stat(".git"); !errors.Is(err, fs.ErrNotExist) {
		return readCommitVersion(ctx, number)
	}
	info, err := os.Stat(versionFile) // git archive gives every file the time of the commit
	if err != nil {
		return version{}, fmt.Errorf("read the time of the source: %w", err)
	}
	return version{number: number, time: info.ModTime().UTC().Truncate(time.Second)}, nil
}

func readCommitVersion(ctx context.Context, number string) (version, error) {
	if err := checkTags(ctx, number); err != nil {
		return version{}, err
	}
	head, err := captureOutput(ctx, "git", "log", "-1", "--format=%ct %H")
	if err != nil {
		return version{}, err
	}
	seconds, commit, _ := strings.Cut(strings.TrimSpace(string(head)), " ")
	at, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return version{}, fmt.Errorf("read the time of the commit: %w", err)
	}
	changed, err := captureOutput(ctx, "git", "status", "--porcelain")
	if err != nil {
		return version{}, err
	}
	v := version{number: number, time: time.Unix(at, 0).UTC()}
	v.suffix = v.time.Format("20060102150405") + "." + commit[:12]
	if len(changed) > 0 {
		v.suffix += ".modified"
	}
	return v, nil
}

// checkTags fails if the commit is tagged as another release. Go embeds the tag, so the programs would contradict
// their packages.
func checkTags(ctx context.Context, number string) error {
	tags, err := captureOutput(ctx, "git", "tag", "--points-at=HEAD", "--list", "v[0-9]*")
	if err != nil {
		return err
	}
	for tag := range strings.FieldsSeq(string(tags)) {
		if tag != "v"+number {
			return fmt.Errorf("the commit is tagged %s, but %s says %s: correct one of them", tag, versionFile, number)
		}
	}
	return nil
}
