// With the race detector, the thirty processes of a playground would starve all other tests.

//go:build !race

package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// TestMain lets the test binary be witnessctl and the playground's children.
func TestMain(m *testing.M) {
	if name := filepath.Base(os.Args[0]); name == "witnessctl" || strings.HasPrefix(name, "playground-") {
		main()
	}
	os.Exit(m.Run())
}

// demoTimeout is exceeded only by a hang.
const demoTimeout = 5 * time.Minute

// demo is a running witnessctl demo.
type demo struct {
	*exec.Cmd
	t     *testing.T
	dir   string
	in    io.WriteCloser
	out   io.Closer
	lines *bufio.Scanner
}

// startDemo returns when the playground is ready. The user's settings are unusable, so that any use of them fails.
func startDemo(t *testing.T, args ...string) *demo {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), demoTimeout)
	t.Cleanup(cancel)
	d := &demo{t: t, Cmd: exec.CommandContext(ctx, "/proc/self/exe")}
	d.Args, d.Dir = append([]string{"witnessctl", "demo", "--slack=20"}, args...), t.TempDir()
	missing := filepath.Join(d.Dir, "missing")
	d.Env = append(os.Environ(), "WITNESSCTL_CONFIG="+missing, "WITNESS_TLS="+missing, "WITNESS_ENDPOINTS=:::",
		"PGSERVICE=missing")
	in, errIn := d.StdinPipe()
	out, errOut := d.StdoutPipe()
	d.Stderr = d.Stdout
	if err := errors.Join(errIn, errOut, d.Start()); err != nil {
		t.Fatal(err)
	}
	d.in, d.out, d.lines = in, out, bufio.NewScanner(out)
	d.dir = d.expect(`In another shell: (\S+)/witnessctl`)[1]
	if len(d.listProcesses()) == 0 {
		t.Fatal("found no processes of the running playground")
	}
	return d
}

func (d *demo) send(lines ...string) { _, _ = fmt.Fprintln(d.in, strings.Join(lines, "\n")) }

// expect reads up to the next line that matches, and returns the submatches.
func (d *demo) expect(pattern string) []string {
	d.t.Helper()
	want := regexp.MustCompile(pattern)
	for d.lines.Scan() {
		d.t.Log(d.lines.Text())
		if match := want.FindStringSubmatch(d.lines.Text()); match != nil {
			return match
		}
	}
	d.t.Fatalf("the output ended without %q", pattern)
	return nil
}

func (d *demo) listProcesses() (found []string) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		if line, _ := os.ReadFile(file); bytes.Contains(line, []byte(d.dir+"/")) && !bytes.Contains(line, []byte("cleaner")) {
			found = append(found, string(line))
		}
	}
	return found
}

// expectExit checks that nothing is left when the output ends, which the cleaner holds open.
func (d *demo) expectExit(code int) {
	d.t.Helper()
	for d.lines.Scan() {
		d.t.Log(d.lines.Text())
	}
	if err := d.Wait(); d.ProcessState.ExitCode() != code {
		d.t.Errorf("exit: %v, want code %d", err, code)
	}
	if left := d.listProcesses(); len(left) > 0 {
		d.t.Errorf("still running: %q", left)
	}
	if _, err := os.Stat(d.dir); !errors.Is(err, os.ErrNotExist) {
		d.t.Errorf("%s was not removed: %v", d.dir, err)
	}
}

// TestDemo runs a script. The tour checks the failovers.
func TestDemo(t *testing.T) {
	need.Time(t)
	d := startDemo(t)
	d.send("pair list", "lose db3", "crash db3", "start db3", "lose db9", "on db1 version")
	_ = d.in.Close()
	for _, pattern := range []string{
		"3 pairs", "Lost db3", "db3 is down", "Started db3", `no machine "db9"`, "runs only",
		`^sales +writing to .*, 0 lost`, `line 3 \(crash db3\)`,
	} {
		d.expect(pattern)
	}
	d.expectExit(1)
}
