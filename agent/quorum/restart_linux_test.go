package quorum

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/internal/corosync/vote"
	"github.com/witnessd/witnessd/internal/sys/systemd"
	"github.com/witnessd/witnessd/test/fake/corosynctest"
)

// supervisor plays systemd for copies of the running test.
type supervisor struct {
	t       *testing.T
	socket  int
	name    string
	files   map[string]*os.File
	address net.Addr
	child   *exec.Cmd
}

// superviseHolder starts a server in another process, and returns a client that has its permanent vote. In that process
// it runs the server instead.
func superviseHolder(t *testing.T) (*supervisor, *client) {
	t.Helper()
	if address := os.Getenv("QUORUM_TEST_LISTEN"); address != "" {
		runChild(t, address)
	}
	s := &supervisor{t: t, name: fmt.Sprintf("@quorum-test-%d-%s", os.Getpid(), t.Name()), files: map[string]*os.File{}}
	var err error
	s.socket, err = unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	check(t, err)
	check(t, unix.Bind(s.socket, &unix.SockaddrUnix{Name: s.name}))
	check(t, unix.SetsockoptTimeval(s.socket, unix.SOL_SOCKET, unix.SO_RCVTIMEO, new(unix.NsecToTimeval(int64(testTimeout)))))
	s.address = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}
	s.startChild()
	t.Cleanup(func() {
		s.killChild()
		_ = unix.Close(s.socket)
		for _, file := range s.files {
			_ = file.Close()
		}
	})
	for s.files[listenerName] == nil {
		check(t, s.receiveMessage(0))
	}
	listener, err := net.FileListener(s.files[listenerName])
	check(t, err)
	defer listener.Close()
	s.address = listener.Addr()
	c := dialServer(t, s.address)
	c.exchange(corosynctest.Handshake(7, 1)...)
	c.confirmVote(corosynctest.ACK, 7)
	return s, c
}

// runChild serves until it is killed. Only the first child has a witness.
func runChild(t *testing.T, address string) {
	t.Setenv("LISTEN_PID", fmt.Sprint(os.Getpid()))
	n := startNode(t, func(o *Options) {
		o.Listen, o.Store, o.Logger = address, systemd.OpenStore(), slog.New(slog.DiscardHandler)
	})
	if strings.HasSuffix(address, ":0") {
		n.awaitStatus("a stored client", func(s Status) bool { return s.NeedsAgent && s.StoreErr == nil })
		n.grantVote(true)
	}
	_, _ = io.ReadAll(os.Stdin)
	t.Fatal("the supervisor has gone")
}

func (s *supervisor) startChild() {
	s.child = exec.Command(os.Args[0], "-test.run=^"+s.t.Name()+"$")
	var names []string
	for name, file := range s.files {
		names, s.child.ExtraFiles = append(names, name), append(s.child.ExtraFiles, file)
	}
	s.child.Env = append(os.Environ(), "QUORUM_TEST_LISTEN="+s.address.String(), "NOTIFY_SOCKET="+s.name, "FDSTORE=8",
		fmt.Sprint("LISTEN_FDS=", len(names)), "LISTEN_FDNAMES="+strings.Join(names, ":"))
	s.child.Stdout, s.child.Stderr = os.Stderr, os.Stderr
	_, err := s.child.StdinPipe()
	check(s.t, err)
	check(s.t, s.child.Start())
}

func (s *supervisor) killChild() {
	_ = s.child.Process.Kill()
	_ = s.child.Wait()
	for err := error(nil); err == nil; {
		err = s.receiveMessage(unix.MSG_DONTWAIT)
	}
}

func (s *supervisor) receiveMessage(flags int) error {
	text, control := make([]byte, 256), make([]byte, unix.CmsgSpace(4))
	n, size, _, _, err := unix.Recvmsg(s.socket, text, control, flags|unix.MSG_CMSG_CLOEXEC)
	if errors.Is(err, unix.EINTR) {
		return nil
	}
	if err != nil {
		return err
	}
	lines := strings.Split(string(text[:n]), "\n")
	switch name := strings.TrimPrefix(lines[1], "FDNAME="); lines[0] {
	case "FDSTOREREMOVE=1":
		_ = s.files[name].Close()
		delete(s.files, name)
	case "FDSTORE=1":
		messages, err := unix.ParseSocketControlMessage(control[:size])
		check(s.t, err)
		fds, err := unix.ParseUnixRights(&messages[0])
		check(s.t, err)
		s.files[name] = os.NewFile(uintptr(fds[0]), name)
	}
	return nil
}

// TestKillUnderLoad kills the server while it has input, which also ends within a message.
func TestKillUnderLoad(t *testing.T) {
	s, c := superviseHolder(t)
	const kills, batch = 30, 150
	for round := range kills {
		check(t, c.SetDeadline(time.Now().Add(testTimeout)))
		var input []byte
		for i := range batch {
			input = slices.Concat(input, corosynctest.Membership(uint64(8+round*batch+i), 1), corosynctest.Echo(uint32(i)))
		}
		cut := len(input) - 1 - round
		for piece := range slices.Chunk(input[:cut], 50) {
			c.send(piece)
		}
		s.killChild()
		s.startChild()
		c.send(input[cut:])
		for i := range batch {
			sequence := c.expectVote(corosynctest.ACK, uint64(8+round*batch+i))
			c.expectReply(11)
			if echo := c.expectReply(corosynctest.EchoReply).Sequence; echo != uint32(i) || int(sequence) != 2+round*batch+i {
				t.Fatalf("round %d, message %d: got echo %d and vote %d", round, i, echo, sequence)
			}
		}
	}
	c.exchangeEcho()
}

// interruptCommit acts as a server that handles an echo request and is killed after so many bytes of the flush.
func (s *supervisor) interruptCommit(c *client, read, written int, change func(*state)) {
	t := s.t
	conn, err := net.FileConn(s.files[connectionName])
	check(t, err)
	defer conn.Close()
	file, server := &stateFile{File: s.files[stateName]}, &socket{conn.(*net.TCPConn)}
	st, err := file.load()
	check(t, err)
	check(t, st.catchUp(server, 0))
	c.send(corosynctest.Echo(99))
	check(t, server.awaitInput())
	check(t, st.handleInput(corosynctest.Echo(99), func() vote.Instant { return 0 }))
	part := stream{Handled: read, Output: st.Stream.Output[:written]}
	change(&st)
	check(t, file.save(st))
	check(t, part.flush(server))
	_, err = file.WriteAt([]byte("a torn save"), int64(file.slot%2+1)*slotBytes)
	check(t, err)
}

func TestKillAtEachStep(t *testing.T) {
	s, c := superviseHolder(t)
	all := len(corosynctest.Echo(0))
	for _, done := range [][2]int{{0, 0}, {3, 0}, {all, 0}, {all, 5}, {all, all}} {
		s.killChild()
		s.interruptCommit(c, done[0], done[1], func(*state) {})
		s.startChild()
		c.expectReply(corosynctest.EchoReply)
		c.exchangeEcho()
	}
}

func TestDoubtfulStateCloses(t *testing.T) {
	for name, change := range map[string]func(*state){
		"socket":  func(st *state) { st.Stream.Position.Socket++ },
		"input":   func(st *state) { st.Stream.Position.Read -= 100 },
		"output":  func(st *state) { st.Stream.Position.Written -= 100 },
		"expired": func(st *state) { st.Voter.Permanent, st.Voter.LeaseEnd = false, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			s, c := superviseHolder(t)
			s.killChild()
			s.interruptCommit(c, 0, 0, change)
			s.startChild()
			c.expectClose() // although the supervisor still has its copy
			c = dialServer(t, s.address)
			c.exchange(corosynctest.Handshake(7, 1)...)
			c.exchangeEcho() // no vote is inherited
		})
	}
}

// TestSavedFormat fails if an upgrade would cost the connection, as after renaming a field of the voter.
func TestSavedFormat(t *testing.T) {
	golden, err := os.ReadFile("testdata/state-v1.json")
	check(t, err)
	st, err := decodeState(bytes.NewReader(golden))
	check(t, err)
	if v := st.Voter; v.Vote != vote.Yes || !v.Permanent || st.Conn.Vote != vote.Yes || v.View.Heuristics != vote.HeuristicsPass {
		t.Errorf("got %+v, want a permanent vote and passed heuristics", st)
	}
	var want bytes.Buffer
	check(t, json.Compact(&want, golden))
	if got, _ := json.Marshal(versionedState{stateVersion, st}); !bytes.Equal(got, want.Bytes()) {
		t.Errorf("got %s, want %s; a new field must be omitzero, and safe to lack", got, &want)
	}
	for _, text := range []string{"", `{"Version":2}`, `{"Version":1,"State":{"Later":1}}`} {
		if _, err := decodeState(strings.NewReader(text)); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
