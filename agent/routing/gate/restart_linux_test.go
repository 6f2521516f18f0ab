package gate

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
)

// restartingGate is a series of gates that pass their sessions on.
type restartingGate struct {
	*testGate
	stored chan *os.File
}

func newRestartingGate(t *testing.T) *restartingGate {
	r := &restartingGate{stored: make(chan *os.File, 1)}
	t.Cleanup(func() {
		if len(r.stored) > 0 {
			_ = (<-r.stored).Close()
		}
	})
	r.testGate = newHouse(t, false, r.keepSessions)
	r.routeLocal(time.Hour)
	return r
}

func (r *restartingGate) keepSessions(o *Options) {
	o.KeepSessions = func(file *os.File) error {
		fd, err := unix.FcntlInt(file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
		r.stored <- os.NewFile(uintptr(fd), "stored")
		return err
	}
}

// startNext replaces the gate, and returns the file that the former one has left.
func (r *restartingGate) startNext(instance, database string) *os.File {
	r.stop()
	r.testGate = newHouse(r.t, false, func(o *Options) {
		r.keepSessions(o)
		o.Instance, o.Database = instance, database
	})
	return <-r.stored
}

func (r *restartingGate) reconfigure(instance, database string) {
	file := r.startNext(instance, database)
	defer file.Close()
	if _, err := r.InheritSessions(file); err == nil {
		r.t.Fatal("the gate inherited sessions that its lease does not cover")
	}
}

func (r *restartingGate) restart() {
	file := r.startNext(r.o.Instance, r.o.Database)
	defer file.Close()
	if _, err := r.InheritSessions(file); err != nil {
		r.t.Fatal(err)
	}
	if _, err := r.InheritSessions(file); err == nil {
		r.t.Fatal("the sessions were inherited twice")
	}
	if r.ResumeSessions() {
		r.t.Fatal("the sessions were resumed without a route")
	}
}

func (r *restartingGate) resume() {
	r.routeLocal(time.Hour)
	eventually(r.t, "the sessions are resumed", r.ResumeSessions)
}

// The reader is slower than the writer, so that the gate stops with data in its buffers.
func TestRestartKeepsEveryByte(t *testing.T) {
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	r := newRestartingGate(t)
	c, sent := r.dial(), make([]byte, 32<<20)
	_, _ = rand.Read(sent)
	_ = c.SetDeadline(time.Now().Add(2 * waitTimeout))
	writer.Go(func() { _, _ = c.Write(sent); _ = c.CloseWrite() })
	for want := range slices.Chunk(sent, 2<<20) {
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("the echo differs from what was sent: %v", err)
		}
		r.restart()
		r.resume()
	}
	if rest, err := io.ReadAll(c); len(rest) > 0 || err != nil {
		t.Errorf("the stream ended with %d more bytes and %v", len(rest), err)
	}
}

func TestRestartKeepsClientsWithTheirSessions(t *testing.T) {
	r := newRestartingGate(t)
	accepted, servers := r.db.acceptedConns(), map[net.Conn]net.Conn{}
	for range maxRights/2 + 2 {
		c := r.dial()
		servers[c] = nextConn(t, accepted)
	}
	eventually(t, "all are connected", func() bool { return r.Stats().Local == len(servers) })
	r.restart()
	r.restart()
	if got := r.CountClients(); got != len(servers) {
		t.Errorf("%d clients, want %d", got, len(servers))
	}
	r.resume()
	for c, server := range servers {
		want := strconv.Itoa(c.LocalAddr().(*net.TCPAddr).Port)
		_, _ = io.WriteString(server, want)
		_ = server.Close()
		_ = c.SetDeadline(time.Now().Add(waitTimeout))
		if got, err := io.ReadAll(c); string(got) != want || err != nil {
			t.Fatalf("read %q, %v; want %q", got, err, want)
		}
	}
}

func TestRestartResetsSessions(t *testing.T) {
	for name, steps := range map[string]func(*restartingGate){
		"no agent follows":   func(r *restartingGate) { r.stop(); _ = (<-r.stored).Close() },
		"dropped":            func(r *restartingGate) { r.restart(); r.DropSessions() },
		"withheld":           func(r *restartingGate) { r.SetAnswers(lease.AnswersWithheld); r.restart(); r.resume() },
		"lease ended before": func(r *restartingGate) { r.routeLocal(0); r.restart(); r.resume() },
		"lease ends later":   func(r *restartingGate) { r.restart(); r.resume(); r.routeLocal(0) },
		"another instance":   func(r *restartingGate) { r.reconfigure("other", r.o.Database) },
		"another database":   func(r *restartingGate) { r.reconfigure(r.o.Instance, newDatabase(r.t, gateHost).address) },
		"another primary": func(r *restartingGate) {
			r.restart()
			r.Route(Route{Partner: r.db.address})
			eventually(r.t, "the gate serves", r.ResumeSessions)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartingGate(t)
			c := r.dial()
			roundTrip(t, c, "hello")
			steps(r)
			mustReset(t, c)
			eventually(t, "no client is counted", func() bool { return r.CountClients() == 0 })
		})
	}
}
