package haproxy

import (
	"bufio"
	"errors"
	"net"
	"os"
	"testing"
	"time"
)

// The limits that the example documents, and a margin for busy machines.
const (
	roleSeen   = 600 * time.Millisecond  // of a host that answers
	agentLost  = 3750 * time.Millisecond // of one that hangs
	checksFail = 2500 * time.Millisecond // of a closed port, or a mirror that is unfit for reads
	upSeen     = 250 * time.Millisecond  // of a new primary
	busy       = 10 * time.Second
)

func (p *pair) checkDuration(what string, took, promised time.Duration) {
	p.t.Helper()
	p.t.Logf("%s after %v", what, took.Round(time.Millisecond))
	if took > promised+busy {
		p.t.Errorf("%s after %v, promised within %v", what, took, promised)
	}
}

// TestSwitchover checks that sessions are closed before the former primary could answer as a mirror, and new ones
// follow the role.
func TestSwitchover(t *testing.T) {
	// Health checks would need minutes, so only the agent check can disconnect the writer.
	p := newPair(t, replacement{"fall 3 rise 1", "fall 300 rise 1", 1})
	writer, reader := p.mustConnect(p.writes, "db1"), p.mustConnect(p.reads, "db2")
	if !writer.isAlive() || !reader.isAlive() {
		t.Fatal("sessions do not work")
	}
	p.db1.setStatus(handingOver)
	p.checkDuration("the writer is disconnected", p.waitClosed(writer), roleSeen)
	if !reader.isAlive() {
		t.Error("the reader was disconnected although its mirror is replicating")
	}
	p.db1.setStatus(nothing)
	p.db2.setStatus(primary)
	p.checkDuration("new writers reach the new primary", p.waitRouted(p.writes, "db2"), upSeen)
	second := p.mustConnect(p.writes, "db2")
	p.checkDuration("the reader is disconnected", p.waitClosed(reader), checksFail)
	p.waitRouted(p.reads, "db2") // there is no mirror
	lone := p.mustConnect(p.reads, "db2")
	p.db1.setStatus(mirror)
	p.checkDuration("new readers reach the new mirror", p.waitRouted(p.reads, "db1"), 2*time.Second)
	if !second.isAlive() || !lone.isAlive() {
		t.Error("sessions with the primary were closed when a mirror joined")
	}
}

// TestWriterWaitsForPrimary checks that a connection that is opened after a crash reaches the next primary.
func TestWriterWaitsForPrimary(t *testing.T) {
	p := newPair(t)
	writer := p.mustConnect(p.writes, "db1")
	p.db1.setStatus(nothing)
	p.waitClosed(writer)
	conn, err := net.DialTimeout("tcp", p.writes, ioTimeout)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	readGreeting := func(timeout time.Duration) (string, error) {
		_ = conn.SetDeadline(time.Now().Add(timeout))
		return bufio.NewReader(conn).ReadString('\n')
	}
	if got, err := readGreeting(time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("without a primary: got %q, %v; want the connection to wait", got, err)
	}
	p.db2.setStatus(primary)
	if got, err := readGreeting(ioTimeout); got != "db2\n" {
		t.Errorf("got %q, %v; want the new primary", got, err)
	}
}

// TestAgentThatDoesNotAnswer checks that the host's sessions are closed, and that it gets no new ones.
func TestAgentThatDoesNotAnswer(t *testing.T) {
	p := newPair(t)
	writer := p.mustConnect(p.writes, "db1")
	p.db1.freeze(true)
	p.checkDuration("the writer is disconnected", p.waitClosed(writer), agentLost)
	p.db2.setStatus(primary)
	p.checkDuration("new writers reach the new primary", p.waitRouted(p.writes, "db2"), upSeen)
	p.db1.setStatus(mirror)
	p.db1.freeze(false)
	p.waitRouted(p.reads, "db1")
	p.mustConnect(p.writes, "db2")
}

// TestAgentThatIsGone covers an agent whose port is closed.
func TestAgentThatIsGone(t *testing.T) {
	p := newPair(t)
	writer := p.mustConnect(p.writes, "db1")
	if err := p.db1.http.Close(); err != nil {
		t.Fatal(err)
	}
	p.checkDuration("the writer is disconnected", p.waitClosed(writer), checksFail)
}

// TestAgentsRestart checks that two unanswered health checks disconnect and refuse no client.
func TestAgentsRestart(t *testing.T) {
	// A slow response must not count as the third failure.
	p := newPair(t, replacement{"timeout check 500ms", "timeout check 10s", 1})
	writer, reader := p.mustConnect(p.writes, "db1"), p.mustConnect(p.reads, "db2")
	workUntilChecked := func() {
		for end := time.Now().Add(time.Minute); !p.db1.isChecked() || !p.db2.isChecked(); time.Sleep(50 * time.Millisecond) {
			if !writer.isAlive() || !reader.isAlive() || time.Now().After(end) {
				t.Fatal("a client was disconnected, or HAProxy sends no health checks")
			}
			p.mustConnect(p.writes, "db1")
			p.mustConnect(p.reads, "db2")
		}
	}
	// HAProxy tolerates no failure before a server's first successful check.
	workUntilChecked()
	p.db1.missChecks(2)
	p.db2.missChecks(2)
	workUntilChecked()
}

// TestLag: readers go to the primary while the mirror is too far behind, and come back.
func TestLag(t *testing.T) {
	p := newPair(t)
	reader := p.mustConnect(p.reads, "db2")
	p.db2.setStatus(lagging)
	p.checkDuration("the reader is disconnected", p.waitClosed(reader), checksFail)
	p.waitRouted(p.reads, "db1")
	p.db2.setStatus(mirror)
	p.checkDuration("new readers are back", p.waitRouted(p.reads, "db2"), 2*time.Second)
}
