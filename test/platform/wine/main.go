// Command wine tests the Windows binaries under Wine. It checks that they start; that the agent validates a
// configuration and can be installed, started, queried, stopped and removed as a Windows service; that killing a
// service's process is confirmed; and that the watchdog process fences for a dead or frozen agent. It also runs setup,
// doctor and conformance against fake SQL Servers; -skip leaves out steps by name. It needs Debian's wine
// (make tools FOR=nightly), leaves nothing behind, and exits with 1 if a step failed.
//
// Wine is not Windows. It has no recovery actions for services, different file locks, and its own service control
// manager, so these tests prove nothing about real SQL Server services.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/report"
	"github.com/witnessd/witnessd/test/testenv"
)

func main() {
	skip := flag.String("skip", "", "leave out the steps whose name contains this `text`")
	flag.Parse()
	report.Main(func(ctx context.Context) (report.Verdict, error) { return report.Passed, run(ctx, *skip) })
}

// commandTimeout bounds one call of a program; the first one of a prefix takes seconds.
const commandTimeout = 2 * time.Minute

// winePrefix is a private Wine prefix.
type winePrefix struct {
	dir    string
	failed []string
}

func run(ctx context.Context, skip string) error {
	if _, err := exec.LookPath("wine"); err != nil {
		return fmt.Errorf("%w: run make tools FOR=nightly", err)
	}
	dir, err := os.MkdirTemp("", "wine")
	if err != nil {
		return err
	}
	b := &winePrefix{dir: dir}
	defer b.tearDown()
	if err := b.setUp(ctx); err != nil {
		return err
	}
	for _, s := range b.steps() {
		if skip != "" && strings.Contains(s.name, skip) {
			fmt.Printf("%-64s left out\n", s.name)
			continue
		}
		began := time.Now()
		err := s.do(ctx)
		word := "ok"
		if err != nil {
			word = "FAILED"
			b.failed = append(b.failed, s.name)
		}
		fmt.Printf("%-64s %-6s %5.1f s\n", s.name, word, time.Since(began).Seconds())
		if err != nil {
			fmt.Println("    " + strings.ReplaceAll(err.Error(), "\n", "\n    "))
		}
	}
	if len(b.failed) > 0 {
		return fmt.Errorf("%d of %d steps failed", len(b.failed), len(b.steps()))
	}
	return nil
}

// setUp builds the programs and creates the prefix.
func (b *winePrefix) setUp(ctx context.Context) error {
	fmt.Println("building the programs for Windows")
	build := [][]string{
		{"build", "-trimpath", "-o", b.dir + "/", "./cmd/witnessd", "./cmd/witnessctl", "./cmd/witness-agent"},
		{"test", "-c", "-trimpath", "-o", filepath.Join(b.dir, "fencing.test.exe"), "./agent/fencing"},
		{"test", "-c", "-trimpath", "-o", filepath.Join(b.dir, "deadman.test.exe"), "./agent/watchdog"},
		{"test", "-c", "-trimpath", "-o", filepath.Join(b.dir, "safefile.test.exe"), "./internal/sys/filesys"},
		{"test", "-c", "-trimpath", "-o", filepath.Join(b.dir, "lease.test.exe"), "./agent/lease"},
		{"test", "-c", "-trimpath", "-o", filepath.Join(b.dir, "service.test.exe"), "./agent/engine/sqlserver/service"},
		{"test", "-c", "-trimpath", "-o", filepath.Join(b.dir, "installed.test.exe"), "./agent/engine/sqlserver/service"},
	}
	for _, args := range build {
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("go %s: %w\n%s", strings.Join(args, " "), err, out)
		}
	}
	fake := exec.CommandContext(ctx, "go", "build", "-o", b.dir+"/", "./test/fake/sqlservertest/fakesql")
	if out, err := fake.CombinedOutput(); err != nil {
		return fmt.Errorf("build fakesql: %w\n%s", err, out)
	}
	// Without --persistent, Wine stops all services when the last program exits, and restarts them with the next.
	if err := b.runServer(ctx, "--persistent"); err != nil {
		return fmt.Errorf("start wineserver: %w", err)
	}
	if err := b.bootPrefix(ctx); err != nil {
		return err
	}
	system := filepath.Join(b.dir, "prefix", "drive_c", "windows", "system32", "bcryptprimitives.dll")
	if _, err := os.Stat(system); errors.Is(err, os.ErrNotExist) {
		return os.WriteFile(system, randomDLL(), 0o644)
	}
	return nil
}

// tearDown kills every process of the prefix and removes it.
func (b *winePrefix) tearDown() {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	if err := b.runServer(ctx, "--kill"); err != nil {
		fmt.Fprintln(os.Stderr, "wine: kill its processes:", err)
	}
	_ = testenv.Poll(ctx, 2*time.Second, func() error { return os.RemoveAll(b.dir) }) // a temporary directory
}

// runServer runs Wine's server, which some releases of Debian keep off the path.
func (b *winePrefix) runServer(ctx context.Context, args ...string) error {
	program := "/usr/lib/wine/wineserver64"
	if found, err := exec.LookPath("wineserver"); err == nil {
		program = found
	}
	prefix := filepath.Join(b.dir, "prefix")
	if err := os.MkdirAll(prefix, 0o755); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env, cmd.Stderr = b.env(), os.Stderr // no pipe: a server that stays would keep it open
	return cmd.Run()
}

// bootPrefix initializes the prefix. Wine writes the event log to the output of this first program.
func (b *winePrefix) bootPrefix(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	log, err := os.Create(b.eventLog())
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, "wine", "cmd", "/c", "ver")
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = append(b.env(), "WINEDEBUG=-all,+eventlog"), b.dir, log, log
	if err := cmd.Run(); err != nil {
		out, _ := os.ReadFile(log.Name())
		return fmt.Errorf("create the Wine prefix: %w\n%s", err, out)
	}
	return nil
}

func (b *winePrefix) eventLog() string { return filepath.Join(b.dir, "events.log") }

// readEventLog returns the entries that services have logged.
func (b *winePrefix) readEventLog() string {
	raw, err := os.ReadFile(b.eventLog())
	if err != nil {
		return err.Error()
	}
	text := []string{"event log:"}
	for line := range strings.Lines(string(raw)) {
		if _, entry, ok := strings.Cut(line, "eventlog:ReportEventW "); ok {
			text = append(text, strings.TrimSpace(entry))
		}
	}
	return strings.Join(text, "\n  ")
}

func (b *winePrefix) env() []string {
	return append(os.Environ(), "WINEPREFIX="+filepath.Join(b.dir, "prefix"), "TMPDIR="+b.dir, "WINEDEBUG=-all",
		"DISPLAY=", "WINEDLLOVERRIDES=mscoree,mshtml=")
}

// wine runs a program and returns what it printed.
func (b *winePrefix) wine(ctx context.Context, args ...string) (string, error) {
	return b.wineWithin(ctx, commandTimeout, args...)
}

func (b *winePrefix) wineWithin(ctx context.Context, timeout time.Duration, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// Use a file: services inherit it, and a closed pipe would kill them.
	out, err := os.CreateTemp(b.dir, "output")
	if err != nil {
		return "", err
	}
	defer out.Close()
	cmd := exec.CommandContext(ctx, "wine", args...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = b.env(), b.dir, out, out
	err = cmd.Run()
	raw, failed := os.ReadFile(out.Name())
	return string(raw), errors.Join(err, failed)
}

// expectOutput returns a step that runs a program, which must succeed and print the words.
func (b *winePrefix) expectOutput(words string, args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		out, err := b.wine(ctx, args...)
		if err != nil || !strings.Contains(out, words) {
			return fmt.Errorf("%s: %w, without %q:\n%s", strings.Join(args, " "), err, words, out)
		}
		return nil
	}
}

type step struct {
	name string
	do   func(context.Context) error
}

func (b *winePrefix) steps() []step {
	agent := func(words string, args ...string) func(context.Context) error {
		return b.expectOutput(words, append([]string{"witness-agent.exe"}, args...)...)
	}
	return append([]step{
		{"witnessd.exe starts", b.expectOutput("Usage:", "witnessd.exe", "--help")},
		{"witnessctl.exe starts", b.expectOutput("Usage:", "witnessctl.exe", "--help")},
		{"witness-agent.exe starts", agent("Usage:", "--help")},
		{"certificates are issued", b.issueCertificate},
		{"a configuration is checked, with Windows defaults", b.checkConfig},
		{"a bad configuration is refused with exit code 2", b.checkBadConfig},
		{"the lease rules work as on Linux (agent/lease)", b.runTests("lease.test.exe")},
		{"the watchdog process fences for a killed or frozen agent",
			b.runTests("deadman.test.exe", "-test.run=^(TestGuard|TestAtEnd)$")},
		{"the agent extends its lease deadline", b.runTests("fencing.test.exe", "-test.run=^TestExtend$")},
		{"a directory for keys is restricted to administrators", b.runTests("safefile.test.exe", "-test.run=^TestCloseTo$")},
		{"a service and its dependents are stopped, killed and watched", b.runTests("service.test.exe")},
		{"the agent is installed as a service", agent("is installed", "service", "install")},
		{"the service starts", agent("", "service", "start")},
		{"its health endpoint responds", b.waitForHealth(`"instance":"pool1"`)},
		{"its watchdog process runs", b.waitForHealth("a watchdog process fences")},
		{"its status is reported", agent("is running", "service", "status")},
		{"the service stops", agent("", "service", "stop")},
		{"the service is removed", agent("", "service", "uninstall")},
	}, b.sqlServerSteps()...)
}

// config configures an agent that monitors a nonexistent SQL Server.
const config = `host: sql1
witness: {endpoints: ["127.0.0.1:17411"]}
link: {listen: "127.0.0.1:17412", advertise: "127.0.0.1:17412"}
http: {listen: "127.0.0.1:17413"}
instances:
  - name: pool1
    engine: sqlserver-rescue
    sqlserver: {listen: "127.0.0.1:17414", user: witness_agent, password_env: PASSWORD}
`

// issueCertificate issues the agent's certificate with the shipped binaries, and installs it at the default path.
func (b *winePrefix) issueCertificate(ctx context.Context) error {
	for _, args := range [][]string{{"init", "--witness", "wine"}, {"host", "sql1"}} {
		if err := b.expectOutput("wrote", append([]string{"witnessctl.exe", "certs"}, args...)...)(ctx); err != nil {
			return err
		}
	}
	to := filepath.Join(b.dir, "prefix", "drive_c", "ProgramData", "witnessd", "tls")
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	return os.CopyFS(to, os.DirFS(filepath.Join(b.dir, "witness-ca", "hosts", "sql1")))
}

func (b *winePrefix) checkConfig(ctx context.Context) error {
	dir := filepath.Join(b.dir, "prefix", "drive_c", "ProgramData", "witnessd")
	err := os.MkdirAll(dir, 0o755)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "witness-agent.yaml"), []byte(config), 0o644)
	}
	if err != nil {
		return err
	}
	return b.expectOutput(`C:\\ProgramData\\witnessd\\state`, "witness-agent.exe", "config", "check")(ctx)
}

func (b *winePrefix) checkBadConfig(ctx context.Context) error {
	path := filepath.Join(b.dir, "bad.yaml")
	if err := os.WriteFile(path, []byte("host: sql1\nhosts: 2\n"), 0o644); err != nil {
		return err
	}
	out, err := b.wine(ctx, "witness-agent.exe", "config", "check", "--config", "bad.yaml")
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 2 {
		return fmt.Errorf("exited with %w:\n%s", err, out)
	}
	return nil
}

// runTests returns a step that runs a test binary. It ignores failures of TempDir's cleanup, which Wine 8 does
// not support.
func (b *winePrefix) runTests(args ...string) func(context.Context) error {
	return func(ctx context.Context) error {
		out, err := b.wine(ctx, append(args, "-test.v")...)
		var bad []string
		found := false
		for line := range strings.Lines(out) {
			found = found || strings.Contains(line, "--- ") || strings.HasPrefix(line, "PASS")
			if text := strings.TrimSpace(line); strings.Contains(text, "_test.go:") && strings.Contains(out, "--- FAIL") {
				bad = append(bad, text)
			}
		}
		var exit *exec.ExitError
		switch {
		case strings.Contains(out, "no tests to run"):
			return fmt.Errorf("%s matches no test: has it moved?", strings.Join(args, " "))
		case err == nil && found:
			return nil
		case errors.As(err, &exit) && exit.ExitCode() == 1 && len(bad) == 0 &&
			strings.Contains(out, "TempDir RemoveAll cleanup") && !strings.Contains(out, "panic"):
			return nil
		}
		return fmt.Errorf("%s: %w\n%s", args[0], err, strings.Join(bad, "\n"))
	}
}

// waitForHealth returns a step that polls the agent's health endpoint until it shows the words.
func (b *winePrefix) waitForHealth(words string) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, commandTimeout)
		defer cancel()
		err := testenv.Poll(ctx, 20*time.Second, func() error {
			text, err := get(ctx, "http://127.0.0.1:17413/health")
			return cmp.Or(err, testenv.Want(strings.Contains(text, words), "no %s in %s", words, text))
		})
		return testenv.Want(err == nil, "%w\n%s", err, b.readEventLog())
	}
}

func get(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	raw, err := io.ReadAll(answer.Body)
	return string(raw), err
}
