package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// bouncerPort is where the fleet's PgBouncer accepts clients, outside of all hosts.
const bouncerPort = "6432"

// bouncerSection returns the pgbouncer section of an agent's configuration.
func (f *Fleet) bouncerSection() string {
	console := fmt.Sprintf("host=%s port=%s user=postgres sslmode=disable", f.outside.address, bouncerPort)
	return fmt.Sprintf("    pgbouncer: {consoles: [%q], databases: [payroll]}\n", console)
}

// startBouncer starts Debian's PgBouncer in front of the virtual address.
func (f *Fleet) startBouncer() error {
	path, err := exec.LookPath("pgbouncer")
	if err != nil {
		return fmt.Errorf("start PgBouncer: %w: run make tools", err)
	}
	dir := filepath.Join(f.dir, "pgbouncer")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	config := filepath.Join(dir, "pgbouncer.ini")
	text := fmt.Sprintf("[databases]\npayroll = host=%s port=5432 dbname=postgres user=postgres\n[pgbouncer]\n"+
		"listen_addr = %s\nlisten_port = %s\nunix_socket_dir =\nauth_type = any\nadmin_users = postgres\n"+
		"pool_mode = transaction\nserver_login_retry = 1\n", VirtualAddress, f.outside.address, bouncerPort)
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		return err
	}
	p, err := startProcess(program{
		space: f.outside, log: filepath.Join(dir, "log"), path: path, args: []string{"-u", "nobody", config},
	})
	if err != nil {
		return fmt.Errorf("start PgBouncer: %w", err)
	}
	f.killOnClose(p)
	return nil
}

// Pooled is pgbench behind PgBouncer.
type Pooled struct {
	cmd  *exec.Cmd
	dir  string
	done chan string // pgbench's error messages
}

// RunPooled starts pgbench with that many sessions behind the fleet's PgBouncer. Unlike [Pair.Pgbench] it stops
// at the first failed transaction.
func (p *Pair) RunPooled(ctx context.Context, clients int) (*Pooled, error) {
	if err := p.benchTables(ctx); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(p.Hosts[0].fleet.dir, "pooled")
	if err != nil {
		return nil, err
	}
	kit, ok := p.Hosts[0].engine.(*postgresKit)
	if !ok {
		return nil, errors.New("pgbench needs engine postgres")
	}
	url := fmt.Sprintf("postgresql://postgres@%s:%s/payroll?sslmode=disable", p.Hosts[0].fleet.outside.address,
		bouncerPort)
	l := &Pooled{dir: dir, done: make(chan string, 1), cmd: exec.CommandContext(ctx, filepath.Join(kit.bin, "pgbench"),
		"--no-vacuum", "--time=86400", fmt.Sprintf("--client=%d", clients), "--log",
		"--log-prefix="+filepath.Join(dir, "log"), url)}
	l.cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8")
	reply, err := l.cmd.StderrPipe()
	if err == nil {
		err = p.Hosts[0].fleet.outside.runInside(l.cmd.Start)
	}
	if err != nil {
		return nil, fmt.Errorf("start pgbench behind PgBouncer: %w", err)
	}
	go func() {
		var words []string
		for lines := bufio.NewScanner(reply); lines.Scan(); {
			if strings.Contains(lines.Text(), "error") {
				words = append(words, lines.Text())
			}
		}
		l.done <- strings.Join(words, "; ")
	}()
	return l, nil
}

// Stop kills pgbench and returns the transaction count, the longest latency and the error messages.
func (l *Pooled) Stop() (made int, longest time.Duration, failed string, err error) {
	_ = l.cmd.Process.Kill()
	failed = <-l.done
	_ = l.cmd.Wait()
	logs, err := filepath.Glob(filepath.Join(l.dir, "log.*"))
	if err != nil || len(logs) == 0 {
		return 0, 0, failed, errors.Join(err, errors.New("pgbench behind PgBouncer has left no log"))
	}
	for _, name := range logs {
		text, err := os.ReadFile(name)
		if err != nil {
			return 0, 0, failed, err
		}
		for line := range strings.Lines(string(text)) {
			var client, number int
			var micros int64
			if n, _ := fmt.Sscan(line, &client, &number, &micros); n == 3 && strings.HasSuffix(line, "\n") {
				made++
				longest = max(longest, time.Duration(micros)*time.Microsecond)
			}
		}
	}
	return made, longest, failed, nil
}
