package sqlserver

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// hungServer accepts connections and never responds.
func hungServer(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
		}
	}()
	return listener.Addr().String()
}

// The driver ignores deadlines during login, so the client must enforce them.
func TestServerThatHangsAtLogin(t *testing.T) {
	cfg := validConfig()
	t.Setenv("WITNESS_SQL_PASSWORD", "secret")
	c := NewClient(cfg, hungServer(t))
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	begun := clock.Now()
	_, err := c.Server(ctx)
	if !errors.Is(err, context.DeadlineExceeded) || ClassOf(err) != ClassUnreachable {
		t.Errorf("%v, want a deadline", err)
	}
	if d := clock.Since(begun); d > loginTimeout-time.Second {
		t.Errorf("took %v with a timeout of 100 ms", d)
	}
}

func TestNoServer(t *testing.T) {
	cfg := validConfig()
	t.Setenv("WITNESS_SQL_PASSWORD", "secret")
	c := NewClient(cfg, "127.0.0.1:1")
	defer c.Close()
	_, err := c.Server(t.Context())
	if ClassOf(err) != ClassUnreachable || !strings.Contains(err.Error(), "127.0.0.1:1") {
		t.Errorf("%v", err)
	}
}

func TestPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	const fromPowerShell = "\xff\xfep\x00 \x00w\x00\r\x00\n\x00"
	err := errors.Join(os.WriteFile(file, []byte("p w\r\n"), 0o600), os.WriteFile(file+"16", []byte(fromPowerShell), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("WITNESS_SQL_PASSWORD", " e ")
	for _, c := range []struct {
		cfg  Config
		want string
	}{
		{Config{PasswordFile: file}, "p w"},
		{Config{PasswordFile: file + "16"}, "p w"},
		{Config{PasswordEnv: "WITNESS_SQL_PASSWORD"}, " e "},
		{Config{}, ""},
	} {
		if got, err := c.cfg.readPassword(); err != nil || got != c.want {
			t.Errorf("%q, %v; want %q", got, err, c.want)
		}
	}
	for _, cfg := range []Config{{PasswordFile: file + "x"}, {PasswordEnv: "WITNESS_NOT_SET"}} {
		if got, err := cfg.readPassword(); err == nil {
			t.Errorf("%q without an error", got)
		}
	}
}

func TestStateFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a.sqlserver")
	type state struct{ A map[string]int }
	var got state
	if found, err := LoadState(path, &got); found || err != nil {
		t.Errorf("no file: %v, %v", found, err)
	}
	for i := range 2 {
		if err := SaveState(path, state{map[string]int{"x": i}}); err != nil {
			t.Fatal(err)
		}
		if found, err := LoadState(path, &got); !found || err != nil || got.A["x"] != i {
			t.Errorf("%+v, %v, %v", got, found, err)
		}
	}
	if err := os.WriteFile(path, []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadState(path, &got); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a torn file: %v", err)
	}
	for range 2 {
		if err := ForgetState(path); err != nil {
			t.Error(err)
		}
	}
}
