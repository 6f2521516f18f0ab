//go:build unix

package pooler

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// bouncer is Debian's PgBouncer with one database, whose server does not exist.
type bouncer struct {
	t       *testing.T
	address string
	config  string
	process *exec.Cmd
}

func newBouncer(t *testing.T) *bouncer {
	t.Helper()
	need.Root(t, "running PgBouncer as another user")
	need.Program(t, "pgbouncer")
	free, err := testenv.FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // PgBouncer refuses to run as root
		t.Fatal(err)
	}
	b := &bouncer{t: t, address: free[0], config: filepath.Join(dir, "pgbouncer.ini")}
	host, port, _ := strings.Cut(b.address, ":")
	text := fmt.Sprintf("[databases]\nPayroll = host=127.0.0.1 port=9\n[pgbouncer]\nlisten_addr = %s\nlisten_port = %s\n"+
		"unix_socket_dir =\nauth_type = trust\nauth_file = %s/users\nadmin_users = witness\nstats_users = reader\n", host, port, dir)
	for file, text := range map[string]string{b.config: text, filepath.Join(dir, "users"): `"witness" ""` + "\n" + `"reader" ""` + "\n"} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	b.start()
	t.Cleanup(b.kill)
	return b
}

func (b *bouncer) start() {
	b.t.Helper()
	b.process = exec.Command("pgbouncer", "-q", "-u", "nobody", b.config)
	b.process.Stderr = b.t.Output()
	if err := b.process.Start(); err != nil {
		b.t.Fatal(err)
	}
	b.eventually("PgBouncer answers", func() bool { return b.pausedState() != "" })
}

func (b *bouncer) kill() {
	_ = b.process.Process.Signal(syscall.SIGKILL)
	_ = b.process.Wait()
}

func (b *bouncer) consoleDSN() string {
	host, port, _ := strings.Cut(b.address, ":")
	return fmt.Sprintf("host=%s port=%s user=witness sslmode=disable", host, port)
}

// pausedState returns PgBouncer's paused column, 1 or 0, or "" if it is unreachable.
func (b *bouncer) pausedState() string {
	config, err := ParseConsole(b.consoleDSN())
	if err != nil {
		b.t.Fatal(err)
	}
	conn, err := pgconn.ConnectConfig(b.t.Context(), config)
	if err != nil {
		return ""
	}
	defer conn.Close(b.t.Context())
	results, err := conn.Exec(b.t.Context(), "SHOW DATABASES").ReadAll()
	if err != nil {
		b.t.Fatal(err)
	}
	column := -1
	for i, f := range results[0].FieldDescriptions {
		if f.Name == "paused" {
			column = i
		}
	}
	for _, row := range results[0].Rows {
		if string(row[0]) == "Payroll" {
			return string(row[column])
		}
	}
	return ""
}

func (b *bouncer) eventually(what string, is func() bool) {
	b.t.Helper()
	for end := time.Now().Add(15 * time.Second); !is(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			b.t.Fatalf("not within 15 s: %s", what)
		}
	}
}

// execCommand runs a console command as an operator would.
func (b *bouncer) execCommand(command string) {
	b.t.Helper()
	if _, err := Exec(b.t.Context(), b.consoleDSN(), command+` "Payroll"`); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bouncer) newPoolers() *Poolers {
	return b.poolersWithMarker(filepath.Join(b.t.TempDir(), "held"), b.consoleDSN())
}

// poolersWithMarker returns the Poolers of a restarted agent with the given marker file.
func (b *bouncer) poolersWithMarker(markerPath, console string) *Poolers {
	c := Default()
	c.Consoles, c.Databases = []string{console}, []string{"Payroll"}
	if err := c.Validate(); err != nil {
		b.t.Fatal(err)
	}
	p := New(b.t.Context(), c, markerPath, slog.New(slog.DiscardHandler))
	b.t.Cleanup(p.Close)
	return p
}

// Clients wait from the return of Pause until either host resumes the pooler.
func TestPauseAndResume(t *testing.T) {
	b := newBouncer(t)
	old, next := b.newPoolers(), b.newPoolers()
	for _, who := range []*Poolers{old, next, old, next} {
		if old.Pause(t.Context()); b.pausedState() != "1" {
			t.Fatal("the pooler is not paused")
		}
		next.Suspect(t.Context())
		who.Resume()
		b.eventually("the pooler is resumed", func() bool { return b.pausedState() == "0" })
	}
	next.Resume()
	next.running.Wait() // a pooler that is not paused needs no retry
	if next.Hold() {
		t.Error("a RESUME is still pending")
	}
}

// A restarted agent undoes its own earlier PAUSE, but not a manual one.
func TestRestart(t *testing.T) {
	b := newBouncer(t)
	markerPath := filepath.Join(t.TempDir(), "held")
	b.poolersWithMarker(markerPath, b.consoleDSN()).Pause(t.Context())
	next := b.poolersWithMarker(markerPath, b.consoleDSN())
	next.Resume()
	b.eventually("the pooler is resumed", func() bool { return b.pausedState() == "0" })
	next.running.Wait()
	b.execCommand("PAUSE")
	last := b.poolersWithMarker(markerPath, b.consoleDSN())
	last.Resume()
	if last.running.Wait(); last.Hold() || b.pausedState() != "1" {
		t.Error("a manual PAUSE was undone")
	}
}

// An unanswered PAUSE may take effect after the RESUME.
func TestLatePause(t *testing.T) {
	b := newBouncer(t)
	markerPath := filepath.Join(t.TempDir(), "held")
	if err := os.WriteFile(markerPath, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p := b.poolersWithMarker(markerPath, b.consoleDSN())
	p.Resume()
	time.Sleep(2 * retryDelay)
	b.execCommand("PAUSE")
	b.eventually("the pooler is resumed", func() bool { return b.pausedState() == "0" })
}

// The connection of an unanswered PAUSE is closed when Pause returns, so that the command is not retransmitted.
func TestPauseIsAborted(t *testing.T) {
	b := newBouncer(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ended := make(chan error, 1)
	go func() { ended <- proxyDroppingPause(listener, b.address) }()
	p := b.poolersWithMarker(filepath.Join(t.TempDir(), "held"), "user=witness sslmode=disable host=127.0.0.1 port="+
		strings.TrimPrefix(listener.Addr().String(), "127.0.0.1:"))
	p.Pause(t.Context())
	select {
	case err := <-ended:
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the connection ended with %v", err)
		}
	case <-time.After(5 * time.Second):
		t.Error("the connection is still open")
	}
}

// proxyDroppingPause forwards one connection to address, but drops the PAUSE command. It reports how the client
// closed the connection.
func proxyDroppingPause(listener net.Listener, address string) error {
	client, err := listener.Accept()
	if err != nil {
		return err
	}
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer server.Close()
	go func() { _, _ = io.Copy(client, server) }()
	for part := make([]byte, 1024); ; {
		n, err := client.Read(part)
		if err != nil {
			return err
		}
		if !strings.Contains(string(part[:n]), "PAUSE") {
			_, _ = server.Write(part[:n])
		}
	}
}

// Check reports an unknown database, a user without admin rights, and an unreachable PgBouncer.
func TestCheck(t *testing.T) {
	b := newBouncer(t)
	c := b.newPoolers().config
	if err := c.Check(t.Context(), b.consoleDSN()); err != nil {
		t.Error(err)
	}
	reader := strings.Replace(b.consoleDSN(), "witness", "reader", 1)
	if err := c.Check(t.Context(), reader); err == nil || !strings.Contains(err.Error(), "not in its admin_users") {
		t.Errorf("a read-only user: %v", err)
	}
	c.Databases = append(c.Databases, "sales")
	if err := c.Check(t.Context(), b.consoleDSN()); err == nil || !strings.Contains(err.Error(), "sales") {
		t.Errorf("an unknown database: %v", err)
	}
	if b.kill(); c.Check(t.Context(), b.consoleDSN()) == nil {
		t.Error("no error although it is down")
	}
}

// An unreachable PgBouncer delays Pause by at most Wait, and gets the RESUME when it is back.
func TestUnreachablePooler(t *testing.T) {
	b := newBouncer(t)
	p := b.newPoolers()
	if err := b.process.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if p.Pause(t.Context()); time.Since(began) > p.config.Wait+time.Second {
		t.Errorf("waited %v for an unresponsive PgBouncer", time.Since(began))
	}
	p.Resume()
	if err := b.process.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	b.eventually("the pooler is resumed", func() bool { return b.pausedState() == "0" })
}

func TestValidate(t *testing.T) {
	good := Config{Consoles: []string{"host=pool1 port=6432 user=witness"}, Databases: []string{"payroll"}, Wait: time.Second}
	for name, c := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"good":          {func(*Config) {}, ""},
		"none":          {func(c *Config) { *c = Default() }, ""},
		"no databases":  {func(c *Config) { c.Databases = nil }, "go together"},
		"no consoles":   {func(c *Config) { c.Consoles = nil }, "go together"},
		"a password":    {func(c *Config) { c.Consoles[0] += " password=x" }, "passfile"},
		"no connection": {func(c *Config) { c.Consoles[0] = "host" }, "consoles"},
		"no wait":       {func(c *Config) { c.Wait = 0 }, "wait"},
		"a long wait":   {func(c *Config) { c.Wait = time.Minute }, "wait"},
	} {
		t.Run(name, func(t *testing.T) {
			tried := Config{Consoles: []string{good.Consoles[0]}, Databases: good.Databases, Wait: good.Wait}
			c.change(&tried)
			err := tried.Validate()
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// A password is rejected in any syntax, and is never displayed.
func TestPasswords(t *testing.T) {
	for _, console := range []string{
		"host=pool1 password=secret", "host=pool1 password = 'secret'", "host=pool1 sslpassword=secret",
		"postgres://witness:secret@pool1/", "postgresql://witness@pool1/?password=secret",
		"postgres://pool1/?pass%77ord=secret", "postgres://witness:secret%@pool1/", "host=pool1 port=x password =secret",
	} {
		err := Config{Consoles: []string{console}, Databases: []string{"payroll"}, Wait: time.Second}.Validate()
		if err == nil || !strings.Contains(err.Error(), "passfile") || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", console, err)
		}
	}
	t.Setenv("PGPASSWORD", "secret") // allowed here
	for console, want := range map[string]string{
		"postgres://witness@pool1:6432/?application_name=x": "pool1:6432", "host=::1 port=6432 user=witness": "[::1]:6432",
	} {
		err := Config{Consoles: []string{console}, Databases: []string{"payroll"}, Wait: time.Second}.Validate()
		if got := ConsoleAddress(console); err != nil || got != want {
			t.Errorf("%s: %v, shown as %s", console, err, got)
		}
	}
}
