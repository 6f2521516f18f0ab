package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

const witnessd, witnessctl, agent = "witnessd", "witnessctl", "witness-agent"

var programs = []string{witnessd, witnessctl, agent}

// release is a source tree and the programs that were built from it.
type release struct {
	name, source, bin string
	announced         announcement
}

// buildRelease builds a commit below dir, or the working tree if commit is empty.
func buildRelease(ctx context.Context, commit, dir string) (release, error) {
	r := release{name: cmp.Or(commit, "the working tree"), source: ".", bin: filepath.Join(dir, "bin")}
	fmt.Println("building", r.name)
	if commit != "" {
		r.source = filepath.Join(dir, "source")
		archive := filepath.Join(dir, "source.tar")
		if err := os.MkdirAll(r.source, 0o755); err != nil {
			return r, err
		}
		if _, err := output(ctx, "git", "archive", "--output", archive, commit); err != nil {
			return r, fmt.Errorf("export %s (a shallow clone needs git fetch --unshallow): %w", commit, err)
		}
		if _, err := output(ctx, "tar", "-xf", archive, "-C", r.source); err != nil {
			return r, err
		}
	}
	build := []string{"build", "-C", r.source, "-trimpath", "-buildvcs=false", "-o", r.bin + "/"}
	for _, program := range programs {
		build = append(build, "./cmd/"+program)
	}
	changelog, err := os.ReadFile(filepath.Join(r.source, "CHANGELOG.md"))
	if err != nil {
		return r, err
	}
	r.announced = readAnnouncement(string(changelog))
	_, err = output(ctx, "go", build...)
	return r, err
}

func (r release) path(program string) string { return filepath.Join(r.bin, program) }

// output runs a command and returns its standard output.
func output(ctx context.Context, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &stderr)
	}
	return string(out), nil
}
