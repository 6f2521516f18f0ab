// Command release builds the release artifacts: packages with their apt and yum indexes, archives, SBOMs, checksums
// and, given a key, signatures. The output is reproducible for the same commit, Go version and key.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// A target is a platform to build for. Linux targets also get packages.
type target struct {
	os, arch string
	programs []string
}

const manager = "witnessctl"

var (
	programs = []string{"witnessd", "witness-agent", manager}
	targets  = []target{
		{"linux", "amd64", programs},
		{"linux", "arm64", programs},
		{"windows", "amd64", programs},
		{"darwin", "arm64", []string{manager}},
		{"darwin", "amd64", []string{manager}},
	}
)

func (t target) String() string { return t.os + "/" + t.arch }

// release holds the parameters of one build.
type release struct {
	version version
	key     *signingKey // nil for an unsigned release
	out     string      // output directory
	work    string      // temporary directory for intermediate files
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	out := flag.String("out", "bin/release", "`directory` for the release; replaced as a whole")
	only := flag.String("only", "", "build for these `systems` only, as in linux/amd64,linux/arm64")
	key := flag.String("key", "", "sign the checksums and repositories with this GnuPG `key`")
	flag.Parse()
	if err := build(ctx, *out, *only, *key); err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		stop()
		os.Exit(1)
	}
}

// build builds the release. It must run in the repository root.
func build(ctx context.Context, out, only, key string) error {
	chosen, err := selectTargets(only)
	if err != nil {
		return err
	}
	v, err := readVersion(ctx)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "release")
	if err != nil {
		return fmt.Errorf("create a temporary directory: %w", err)
	}
	defer os.RemoveAll(work)
	r := release{version: v, out: out, work: work}
	if key != "" {
		r.key, err = findKey(ctx, key, v.time)
		if err != nil {
			return err
		}
	}
	if err := resetOutputDir(out); err != nil {
		return fmt.Errorf("clear the output directory: %w", err)
	}
	if err := r.generateDocs(ctx); err != nil {
		return err
	}
	for _, t := range chosen {
		fmt.Println("release:", v, "for", t)
		if err := r.buildTarget(ctx, t); err != nil {
			return fmt.Errorf("%s: %w", t, err)
		}
	}
	if err := r.writeRepositories(ctx, chosen); err != nil {
		return err
	}
	return r.writeChecksums(ctx)
}

// resetOutputDir creates out or removes an earlier release from it. It fails if it finds a subdirectory
// other than yum's: that is user data, such as a witness-ca with an irreplaceable key.
func resetOutputDir(out string) error {
	entries, err := os.ReadDir(out)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		if entry.IsDir() && entry.Name() != yumDir {
			return fmt.Errorf("%s is not part of a release: move it elsewhere", filepath.Join(out, entry.Name()))
		}
	}
	return errors.Join(os.RemoveAll(out), os.MkdirAll(out, 0o755))
}

func selectTargets(only string) ([]target, error) {
	if only == "" {
		return targets, nil
	}
	var chosen []target
	for name := range strings.SplitSeq(only, ",") {
		at := slices.IndexFunc(targets, func(t target) bool { return t.String() == name })
		if at < 0 {
			return nil, fmt.Errorf("unknown target %q; choose from %v", name, targets)
		}
		chosen = append(chosen, targets[at])
	}
	return chosen, nil
}

func (r release) buildTarget(ctx context.Context, t target) error {
	dir := r.binaryDir(t)
	if err := r.compile(ctx, t, dir); err != nil {
		return err
	}
	if err := r.writeSBOM(t, dir); err != nil {
		return err
	}
	return r.writeArchive(t, dir)
}

func (r release) binaryDir(t target) string { return filepath.Join(r.work, t.os+"_"+t.arch) }

// compile builds the target's programs into dir.
func (r release) compile(ctx context.Context, t target, dir string) error {
	stamp := "-buildvcs=" + strconv.FormatBool(r.version.hasCommit())
	args := []string{"build", stamp, "-trimpath", "-ldflags=-s -w", "-o", dir + string(filepath.Separator)}
	for _, program := range t.programs {
		args = append(args, "./cmd/"+program)
	}
	return run(ctx, []string{"GOOS=" + t.os, "GOARCH=" + t.arch, "CGO_ENABLED=0"}, "go", args...)
}

// generateDocs builds the binaries for this machine and runs them to generate man pages and shell completions.
func (r release) generateDocs(ctx context.Context) error {
	here := target{runtime.GOOS, runtime.GOARCH, programs}
	dir := filepath.Join(r.work, "here")
	if err := r.compile(ctx, here, dir); err != nil {
		return err
	}
	for _, name := range programs {
		program := filepath.Join(dir, name)
		page, err := renderManPage(ctx, program, r.version)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(r.work, name+".1"), page, 0o600); err != nil {
			return fmt.Errorf("write a manual page: %w", err)
		}
		for _, shell := range []string{"bash", "zsh", "fish"} {
			script, err := captureOutput(ctx, program, "completion", shell)
			if err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(r.work, name+"."+shell), script, 0o600); err != nil {
				return fmt.Errorf("write a completion: %w", err)
			}
		}
	}
	return nil
}

// run runs a command. If the command fails, the error includes its output.
func run(ctx context.Context, env []string, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), env...)
	if diagnostics, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, diagnostics)
	}
	return nil
}

func captureOutput(ctx context.Context, name string, args ...string) ([]byte, error) {
	return readOutput(exec.CommandContext(ctx, name, args...))
}

// readOutput runs a command and returns its standard output. An error includes its standard error.
func readOutput(cmd *exec.Cmd) ([]byte, error) {
	var diagnostics bytes.Buffer
	cmd.Stderr = &diagnostics
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &diagnostics)
	}
	return out, nil
}
