package pooler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/witnessd/witnessd/agent/engine"
)

type sessionList []engine.ClientSession

func (l sessionList) ListSessions(context.Context) ([]engine.ClientSession, error) {
	return slices.Clone(l), nil
}

// answerCommand plays a console whose pool of payroll has the processes 1 and 2. It fails the command failing.
func answerCommand(conn net.Conn, failing string) {
	defer conn.Close()
	b := pgproto3.NewBackend(conn, conn)
	_, _ = b.ReceiveStartupMessage()
	b.Send(&pgproto3.AuthenticationOk{})
	for {
		b.Send(&pgproto3.ReadyForQuery{TxStatus: 'I'})
		_ = b.Flush()
		m, _ := b.Receive()
		switch q, ok := m.(*pgproto3.Query); {
		case !ok:
			return
		case strings.Fields(q.String)[0] == failing:
			b.Send(&pgproto3.ErrorResponse{Severity: "ERROR", Message: "failed"})
			continue
		case q.String == "SHOW SERVERS":
			b.Send(&pgproto3.RowDescription{Fields: []pgproto3.FieldDescription{{Name: []byte("database")}, {Name: []byte("remote_pid")}}})
			for pid, database := range map[string]string{"1": "payroll", "2": "payroll", "3": "other"} {
				b.Send(&pgproto3.DataRow{Values: [][]byte{[]byte(database), []byte(pid)}})
			}
		}
		b.Send(&pgproto3.CommandComplete{})
	}
}

func newFakePoolers(t *testing.T, failing string) *Poolers {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go answerCommand(conn, failing)
		}
	}()
	p := New(t.Context(), Config{
		Consoles:  []string{fmt.Sprintf("postgres://witness@%v/?sslmode=disable", listener.Addr())},
		Databases: []string{"payroll"}, Wait: time.Minute,
	}, filepath.Join(t.TempDir(), "held"), slog.New(slog.DiscardHandler))
	t.Cleanup(p.Close)
	return p
}

func TestDrain(t *testing.T) {
	busy := func(pid string, age time.Duration) engine.ClientSession {
		return engine.ClientSession{ID: pid, Name: "pid " + pid, Busy: true, Age: age}
	}
	for name, c := range map[string]struct {
		sessions      sessionList
		failing, want string
	}{
		"short transactions":       {sessionList{busy("1", time.Second)}, "", "<nil>"},
		"a long one outside pools": {sessionList{busy("3", time.Hour)}, "", "<nil>"},
		"a long one in the pool":   {sessionList{busy("1", time.Second), busy("2", time.Hour)}, "", "pid 2, has been open for 1h"},
		"one outlasts the PAUSE":   {sessionList{busy("1", time.Second), busy("3", time.Hour)}, "PAUSE", "pid 1, has been open for 1s"},
		"an idle session blocks":   {sessionList{{ID: "1"}}, "PAUSE", "pool_mode"},
		"the console fails":        {nil, "SHOW", "remove it from pgbouncer.consoles"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newFakePoolers(t, c.failing)
			if err := p.Drain(t.Context(), c.sessions); !strings.Contains(fmt.Sprint(err), c.want) || p.Hold() != (err == nil) {
				t.Errorf("got %v, want %q; still paused: %t", err, c.want, p.Hold())
			}
		})
	}
}

func TestDrainLimitsStalls(t *testing.T) {
	p := newFakePoolers(t, "PAUSE")
	first, second := p.Drain(t.Context(), sessionList{}), p.Drain(t.Context(), sessionList{})
	if errors.Is(second, first) {
		t.Errorf("there was no second PAUSE: %v", second)
	}
	if err := p.checkStalls(p.stalls[1].at.Add(stallWindow)); err != nil {
		t.Errorf("after the window: %v", err)
	}
	p.stalls[1].at = p.stalls[1].at.Add(time.Hour) // The window must not end on a slow machine.
	if third := p.Drain(t.Context(), sessionList{}); !errors.Is(third, second) {
		t.Errorf("there was a third PAUSE: %v", third)
	}
}

func TestPasswordFileMayNameConsole(t *testing.T) {
	t.Setenv("PGPASSWORD", "")
	file := filepath.Join(t.TempDir(), "pass")
	t.Setenv("PGPASSFILE", file)
	for _, database := range []string{"pgbouncer", "*"} {
		if err := os.WriteFile(file, []byte("*:*:"+database+":witness:secret\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, console := range []string{"host=app1 user=witness", "postgres://witness@app1", "postgres://app1/?user=witness"} {
			if c, err := ParseConsole(console); err != nil || c.Password != "secret" {
				t.Errorf("%q finds no password in an entry for %s: %v", console, database, err)
			}
		}
	}
}
