package haproxy

import (
	"testing"
	"time"
)

// The limits that the example documents, and a margin for busy machines.
const (
	roleSeen  = 600 * time.Millisecond  // of a host that answers
	agentLost = 1600 * time.Millisecond // of one that does not
	upSeen    = 250 * time.Millisecond  // of a new primary
	busy      = 700 * time.Millisecond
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
	p := newPair(t)
	writer, reader := p.mustConnect(p.writes, "db1"), p.mustConnect(p.reads, "db2")
	if !writer.isAlive() || !reader.isAlive() {
		t.Fatal("sessions do not work")
	}
	p.db1.setStatus(handingOver)
	p.checkDuration("the writer is disconnected", p.waitClosed(writer), roleSeen)
	p.waitRouted(p.writes, "")
	if !reader.isAlive() {
		t.Error("the reader was disconnected although its mirror is replicating")
	}
	p.db1.setStatus(nothing)
	p.db2.setStatus(primary)
	p.checkDuration("new writers reach the new primary", p.waitRouted(p.writes, "db2"), upSeen)
	second := p.mustConnect(p.writes, "db2")
	p.checkDuration("the reader is disconnected", p.waitClosed(reader), 1500*time.Millisecond)
	p.waitRouted(p.reads, "db2") // there is no mirror
	lone := p.mustConnect(p.reads, "db2")
	p.db1.setStatus(mirror)
	p.checkDuration("new readers reach the new mirror", p.waitRouted(p.reads, "db1"), 2*time.Second)
	if !second.isAlive() || !lone.isAlive() {
		t.Error("sessions with the primary were closed when a mirror joined")
	}
}

// TestAgentThatDoesNotAnswer checks that the host's sessions are closed within a lease, and that it gets no new
// ones.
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
	p.checkDuration("the writer is disconnected", p.waitClosed(writer), roleSeen)
}

// TestOneFailedHealthCheck checks that one failed health check disconnects no client.
func TestOneFailedHealthCheck(t *testing.T) {
	p := newPair(t)
	writer := p.mustConnect(p.writes, "db1")
	p.db1.oddAnswers(1)
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if !writer.isAlive() {
			t.Fatal("the writer was disconnected")
		}
	}
	p.db1.mu.Lock()
	defer p.db1.mu.Unlock()
	if p.db1.odd != 0 {
		t.Error("HAProxy sent no health check")
	}
}

// TestLag: readers go to the primary while the mirror is too far behind, and come back.
func TestLag(t *testing.T) {
	p := newPair(t)
	reader := p.mustConnect(p.reads, "db2")
	p.db2.setStatus(lagging)
	p.checkDuration("the reader is disconnected", p.waitClosed(reader), 1500*time.Millisecond)
	p.waitRouted(p.reads, "db1")
	p.db2.setStatus(mirror)
	p.checkDuration("new readers are back", p.waitRouted(p.reads, "db2"), 2*time.Second)
}
