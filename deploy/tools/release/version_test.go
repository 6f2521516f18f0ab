package main

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestReadVersion(t *testing.T) {
	committed := time.Date(2026, 12, 21, 17, 55, 0, 0, time.UTC)
	t.Chdir(t.TempDir())
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_COMMITTER_DATE", committed.Format(time.RFC3339))
	expect := func(source, want string) {
		t.Helper()
		if v, err := readVersion(t.Context()); err != nil || v.String() != want || !v.time.Equal(committed) {
			t.Errorf("%s: got %v of %v, error %v; want %s of %v", source, v, v.time, err, want, committed)
		}
	}

	writeFile(t, versionFile, "1.2.3\n")
	mustRun(t, "git", "init")
	mustRun(t, "git", "add", ".")
	mustRun(t, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "release")
	want := "1.2.3+20261221175500." + mustRun(t, "git", "rev-parse", "HEAD")[:12]
	expect("no tag", want)

	mustRun(t, "git", "tag", "v1.2.3")
	expect("a tag", want)

	mustRun(t, "git", "archive", "--prefix=source/", "-o", "source.tar", "HEAD")
	expect("an uncommitted file", want+".modified")

	mustRun(t, "git", "tag", "v1.2.4")
	if _, err := readVersion(t.Context()); err == nil || !strings.Contains(err.Error(), "tagged v1.2.4") {
		t.Errorf("got %v, want an error that names the wrong tag", err)
	}

	mustRun(t, "tar", "-xf", "source.tar")
	t.Chdir("source")
	expect("a source archive inside another repository", "1.2.3")
}

// TestVersionOrder checks that dpkg takes each version as an upgrade of the one before it.
func TestVersionOrder(t *testing.T) {
	earlier := "0.0.0+20261228050559.a78fe27b1edc" // the packages of release 0.3.0
	for _, v := range []version{
		{number: "0.4.0-rc.1", suffix: "20261229000000.ffffffffffff"},
		{number: "0.4.0"},
		{number: "0.4.0", suffix: "20261230000000.ffffffffffff"},
		{number: "0.4.0", suffix: "20261230000001.000000000000"},
		{number: "0.4.1-dev", suffix: "20261231000000.000000000000"},
		{number: "0.4.1"},
	} {
		mustRun(t, "dpkg", "--compare-versions", earlier, "lt", v.String())
		earlier = v.String()
	}
}
