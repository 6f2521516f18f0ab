package haproxy

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/test/need"
)

// pair is two hosts and a HAProxy in front of them, with the configuration that we ship.
type pair struct {
	t             *testing.T
	db1, db2      *host
	writes, reads string        // where HAProxy listens
	ended         chan struct{} // closed when HAProxy has exited
}

// host is a fake database, which sends its name and then echoes, with the agent's role endpoints.
type host struct {
	name     string
	database net.Listener
	http     net.Listener

	mu     sync.Mutex
	shown  agent.Shown
	away   int           // the agent responds to nothing while positive; each health check of its role counts down
	frozen chan struct{} // if not nil, health checks block until it is closed
}

// The states of a host.
var (
	primary = agent.Shown{Status: lease.Status{Name: "payroll", Managed: true, Epoch: 4, Primary: true, Serving: true,
		ServesFor: -1, Engine: lease.Observation{Running: true, Role: lease.RolePrimary, Timeline: 3, Position: 100 << 20}}}
	mirror = agent.Shown{Status: lease.Status{Name: "payroll", Managed: true, Epoch: 4, Following: true, Engine: lease.Observation{
		Running: true, Role: lease.RoleMirror, Timeline: 3, Position: 100 << 20, Replayed: 100 << 20, Promotable: true,
		Following: true}}, Partner: primary.Engine}
	handingOver = change(primary, func(s *agent.Shown) { s.HandingOver = true })
	lagging     = change(mirror, func(s *agent.Shown) { s.Engine.Replayed -= 17e6 })
	nothing     = agent.Shown{Status: lease.Status{Name: "payroll", Managed: true, Epoch: 4}}
)

func change(s agent.Shown, change func(*agent.Shown)) agent.Shown {
	change(&s)
	return s
}

// replacement is a change to the example configuration, which must contain from that many times.
type replacement struct {
	from, to string
	times    int
}

// ioTimeout limits a client's wait for a connection or a response.
const ioTimeout = 20 * time.Second

func newPair(t *testing.T, extra ...replacement) *pair {
	t.Helper()
	program := need.Program(t, "haproxy")
	p := &pair{t: t, db1: newHost(t, "db1", primary), db2: newHost(t, "db2", mirror),
		writes: freeAddress(t), reads: freeAddress(t)}
	raw, err := os.ReadFile("../../../deploy/haproxy/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	text := string(raw)
	for _, r := range append([]replacement{
		{"127.0.0.1:1 ", refusingAddress(t) + " ", 1},
		{"bind :5000", "bind " + p.writes, 1}, {"bind :5001", "bind " + p.reads, 1},
		{"agent-port 7413\n    server db2", "agent-port " + p.db1.httpPort() + "\n    server db2", 1},
		{"agent-port 7413", "agent-port " + p.db2.httpPort(), 1},
		{" db1:5432 check port 7413", p.db1.serverLine(), 2}, {" db2:5432 check port 7413", p.db2.serverLine(), 2},
		{" db1:5432", " " + p.db1.database.Addr().String(), 1}, {" db2:5432", " " + p.db2.database.Addr().String(), 1},
	}, extra...) {
		if n := strings.Count(text, r.from); n != r.times {
			t.Fatalf("the example has %q %d times, and this test replaces it %d times", r.from, n, r.times)
		}
		text = strings.ReplaceAll(text, r.from, r.to)
	}
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, "-db", "-f", path)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p.ended = make(chan struct{})
	go func() {
		defer close(p.ended)
		_ = cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-p.ended
	})
	p.waitRouted(p.writes, "db1")
	p.waitRouted(p.reads, "db2")
	return p
}

// serverLine returns a host's database address and health check port.
func (h *host) serverLine() string {
	return fmt.Sprintf(" %s check port %s", h.database.Addr(), h.httpPort())
}

func (h *host) httpPort() string {
	_, port, _ := net.SplitHostPort(h.http.Addr().String())
	return port
}

func freeAddress(t *testing.T) string {
	l := listen(t)
	defer l.Close()
	return l.Addr().String()
}

// refusingAddress returns an address without a listener. It is the client's end of a connection, so that no other test
// gets the port.
func refusingAddress(t *testing.T) string {
	l := listen(t)
	t.Cleanup(func() { _ = l.Close() })
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	conn, err := dialer.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().String()
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func newHost(t *testing.T, name string, shown agent.Shown) *host {
	h := &host{name: name, database: listen(t), http: listen(t), shown: shown}
	endpoints := agent.RoleEndpoints(clock.Boot[lease.Instant], func() map[string]agent.Shown {
		h.mu.Lock()
		defer h.mu.Unlock()
		return map[string]agent.Shown{"main": h.shown}
	})
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.mu.Lock()
		frozen, away := h.frozen, h.away > 0
		if r.Method == http.MethodOptions && (r.URL.Path == "/primary") == h.shown.Primary {
			h.away--
		}
		h.mu.Unlock()
		if frozen != nil {
			<-frozen
		}
		if away {
			panic(http.ErrAbortHandler)
		}
		endpoints.ServeHTTP(w, r)
	})}
	go func() { _ = server.Serve(h.http) }()
	go h.serve()
	t.Cleanup(func() {
		h.freeze(false)
		_ = server.Close()
		_ = h.database.Close()
	})
	return h
}

// setStatus changes the status that the agent serves.
func (h *host) setStatus(shown agent.Shown) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.shown = shown
}

// isChecked reports whether the agent has answered a health check of its role since missChecks.
func (h *host) isChecked() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.away < 0
}

func (h *host) missChecks(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.away = n
}

// freeze simulates a stopped agent, which accepts connections but never responds.
func (h *host) freeze(yes bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if yes {
		h.frozen = make(chan struct{})
	} else if h.frozen != nil {
		close(h.frozen)
		h.frozen = nil
	}
}

func (h *host) serve() {
	for {
		conn, err := h.database.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			_, _ = fmt.Fprintln(conn, h.name)
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				_, _ = fmt.Fprintln(conn, lines.Text())
			}
		}()
	}
}

// session is a client connection.
type session struct {
	conn net.Conn
	in   *bufio.Reader
	at   string // the database that it has reached
}

func connect(address string) (*session, error) {
	conn, err := net.DialTimeout("tcp", address, ioTimeout)
	if err != nil {
		return nil, err
	}
	s := &session{conn: conn, in: bufio.NewReader(conn)}
	_ = conn.SetDeadline(time.Now().Add(ioTimeout))
	name, err := s.in.ReadString('\n')
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	s.at = strings.TrimSpace(name)
	return s, nil
}

func (s *session) isAlive() bool {
	_ = s.conn.SetDeadline(time.Now().Add(ioTimeout))
	if _, err := fmt.Fprintln(s.conn, "hello"); err != nil {
		return false
	}
	line, err := s.in.ReadString('\n')
	return err == nil && line == "hello\n"
}

// mustConnect opens a session that is closed at cleanup.
func (p *pair) mustConnect(address, at string) *session {
	p.t.Helper()
	s, err := connect(address)
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = s.conn.Close() })
	if s.at != at {
		p.t.Fatalf("at %s, want %s", s.at, at)
	}
	return s
}

// steady is how many consecutive connections must reach a host. HAProxy balances over all healthy servers, and at
// first considers all healthy.
const steady = 6

// waitRouted returns how long it takes until new connections consistently reach the host.
func (p *pair) waitRouted(address, at string) time.Duration {
	p.t.Helper()
	began, first, row := time.Now(), time.Duration(0), 0
	for time.Since(began) < 20*time.Second {
		asked, reached := time.Since(began), ""
		if s, err := connect(address); err == nil {
			reached = s.at
			_ = s.conn.Close()
		}
		switch {
		case reached != at:
			row = 0
		case row == 0:
			first, row = asked, 1
		default:
			row++
		}
		if row == steady {
			return first
		}
		select {
		case <-p.ended:
			p.t.Fatal("HAProxy has exited")
		case <-time.After(10 * time.Millisecond):
		}
	}
	p.t.Fatalf("new connections do not reach %q", at)
	return 0
}

// waitClosed returns how long it takes until the session is closed.
func (p *pair) waitClosed(s *session) time.Duration {
	p.t.Helper()
	began := time.Now()
	for s.isAlive() {
		if time.Since(began) > 20*time.Second {
			p.t.Fatalf("the session with %s was not closed", s.at)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return time.Since(began)
}
