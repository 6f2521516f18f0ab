package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestManPage uses the real program, whose help has grouped commands and lists that are not commands.
func TestManPage(t *testing.T) {
	program := filepath.Join(t.TempDir(), "witnessctl")
	if _, err := captureOutput(t.Context(), "go", "build", "-C", "../../..", "-o", program, "./cmd/witnessctl"); err != nil {
		t.Fatal(err)
	}
	page, err := renderManPage(t.Context(), program, version{})
	if err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]int{"pair": 1, "pair show": 1, "version": 1, "help": 0, "0": 0} {
		if got := strings.Count(string(page), `.SH "witnessctl `+command+`"`); got != want {
			t.Errorf("%d sections for %q, want %d", got, command, want)
		}
	}
}

func TestRoff(t *testing.T) {
	for text, want := range map[string]string{
		".TH is no macro":  `\&.TH is no macro`,
		"'quoted'":         `\&'quoted'`,
		`--set a\b`:        `\-\-set a\eb`,
		"nothing to do . ": "nothing to do . ",
	} {
		if got := escapeRoff(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestResetOutputDir checks that an earlier release is removed, but a user's directory is not.
func TestResetOutputDir(t *testing.T) {
	out := filepath.Join(t.TempDir(), "bin", "release")
	if err := resetOutputDir(out); err != nil {
		t.Fatal(err)
	}
	old := filepath.Join(out, "witnessd.deb")
	if err := os.WriteFile(old, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	caDir := filepath.Join(out, "witness-ca")
	if err := os.Mkdir(caDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := resetOutputDir(out); err == nil || !strings.Contains(err.Error(), caDir) {
		t.Errorf("want an error that names %s: %v", caDir, err)
	}
	if _, err := os.Stat(old); err != nil {
		t.Errorf("a file was removed despite the error: %v", err)
	}
	if err := errors.Join(os.Remove(caDir), resetOutputDir(out)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(old); err == nil {
		t.Error("the earlier release was not removed")
	}
}
