//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
)

// roster stands in for the agents of a pair with replicas.
type roster struct {
	hosts           []*host
	epoch           uint64
	primary, mirror *host
	delays          map[*host]time.Duration
	diverged        []engine.Divergence
}

// newSibling makes another empty host.
func (h *host) newSibling(name string) *host {
	return newHost(h.t, filepath.Dir(filepath.Dir(h.cfg.DataDir)), name)
}

// newTrio adds the replica c to a running pair.
func newTrio(t *testing.T, delay time.Duration) (r *roster, a, b, c *host) {
	t.Helper()
	a, b = newPair(t)
	c = a.newSibling("c")
	stream := a.findSession(sqlconn.Row.IsBinlogDump)
	r = &roster{hosts: []*host{a, b, c}, delays: map[*host]time.Duration{c: delay}}
	r.assignRoles(a, b)
	r.rejoin(c)
	r.rejoin(b)
	if a.findSession(func(s sqlconn.Row) bool { return s["id"] == stream }) == "" {
		t.Error("adding a replica has interrupted the mirror")
	}
	return r, a, b, c
}

// assignRoles begins an epoch. A server learns of it only through a call of its engine.
func (r *roster) assignRoles(primary, mirror *host) {
	r.epoch, r.primary, r.mirror = r.epoch+1, primary, mirror
	t := engine.Topology{Pair: primary.asPeer().Pair, Epoch: r.epoch, Primary: primary.name, Mirror: mirror.name}
	for _, h := range r.hosts {
		t.Hosts = append(t.Hosts, engine.Host{
			Peer: lease.Peer{Host: h.name, Instance: "db", ServiceAddress: h.Address()}, Delay: r.delays[h],
		})
	}
	for _, h := range r.hosts {
		t.Self = h.name
		h.SetTopology(t)
	}
}

// rejoin makes a host follow in its role, and reports whether it was cloned.
func (r *roster) rejoin(h *host) (cloned bool) {
	h.t.Helper()
	r.primary.awaitState("admits replicas", func(s engine.State) bool { return !s.ReplicasWait })
	peer := r.primary.asPeer()
	peer.Async, peer.Delay, peer.Verify = h != r.mirror, r.delays[h], true
	peer.OnDiverged = func(d engine.Divergence) { r.diverged = append(r.diverged, d) }
	steps := h.followWith(r.primary, peer)
	h.awaitState("follows", func(s engine.State) bool { return s.Following && s.Async == peer.Async })
	return strings.Contains(steps, "clone")
}

// rejoinInPlace is rejoin for a server that must keep running.
func (r *roster) rejoinInPlace(h *host) {
	h.t.Helper()
	before := h.lastRun()
	if r.rejoin(h) || h.lastRun() != before {
		h.t.Errorf("%s was restarted or cloned", h.name)
	}
}

// awaitPosition waits until the host reports the primary's position, as the site lease requires.
func (h *host) awaitPosition(primary *host) {
	h.t.Helper()
	h.awaitState("has the primary's position", func(s engine.State) bool {
		return s.Position == primary.mustObserve().Position
	})
}

// assertExcluded reconnects a former mirror as it is configured, and checks that the primary refuses it.
func (h *host) assertExcluded(primary *host) {
	h.t.Helper()
	ctx := timeoutContext(h.t, eventTimeout)
	assertNoClients := func() {
		h.t.Helper()
		if status, err := primary.adminConn.SemiSyncStatus(ctx); err != nil || status.Clients > 0 {
			h.t.Fatalf("%s can acknowledge commits: %+v, %v", h.name, status, err)
		}
	}
	assertNoClients()
	h.mustExec("stop slave io_thread", "start slave io_thread")
	eventually(h.t, "a refusal", func() error {
		assertNoClients()
		if at, err := h.adminConn.ReplicaStatus(ctx); err != nil || !strings.Contains(at.LastError, "denied") {
			return fmt.Errorf("%+v, %w", at, err)
		}
		return nil
	})
}

func assertWaiting(t *testing.T, commit <-chan error) {
	t.Helper()
	select {
	case err := <-commit:
		t.Fatalf("a commit completed without the mirror: %v", err)
	default:
	}
}

// awaitCommits polls the primary until the commits have succeeded.
func (h *host) awaitCommits(commits ...<-chan error) {
	h.t.Helper()
	for _, done := range commits {
		h.awaitState("completes a commit", func(engine.State) bool { return len(done) > 0 })
		check(h.t, <-done)
	}
}

// examine returns the findings of doctor as text.
func (h *host) examine(partner *host) string {
	h.t.Helper()
	x, err := NewExaminer(h.cfg, h.log)
	check(h.t, err)
	defer x.Close()
	return fmt.Sprint(x.Examine(h.t.Context(), engine.Partner{Address: partner.Address()}))
}

func hasWarning(s engine.State, code string) bool {
	return slices.ContainsFunc(s.Warnings, func(w engine.Warning) bool { return w.Code == code })
}

// TestOnlyMirrorAcknowledges: neither a replica nor a former mirror completes a commit. Commits are never released, as
// in a strict pair.
func TestOnlyMirrorAcknowledges(t *testing.T) {
	t.Parallel()
	r, a, b, c := newTrio(t, 0)
	b.mustExec("stop slave io_thread")
	first := a.startWaitingCommit("insert into shop.t values (1, 'waits')")
	second := a.startWaitingCommit("insert into shop.t values (2, 'holds the binlog')")
	c.mustExec("stop slave")
	r.rejoinInPlace(c)
	c.awaitPosition(a)
	got := a.awaitState("has no mirror", func(s engine.State) bool { return !s.Mirror.Attached })
	if got.Commits != engine.CommitsHeld || got.Mirror.Flushed == got.Position || hasWarning(got, "commit_slow") {
		t.Errorf("with only a replica: %+v", got)
	}

	r.assignRoles(a, c)
	a.becomePrimary(c)
	b.assertExcluded(a)
	behind, err := b.adminConn.ReplicaStatus(t.Context())
	check(t, err)
	check(t, a.repeatAcknowledgment(t.Context(), behind))
	a.startWaitingCommit("insert into shop.t values (3, 'queued')")
	assertWaiting(t, first)
	stray := a.inst.ReadMeta().Binlog + ".000099" // not in the server's index
	check(t, os.WriteFile(stray, []byte("restored from a backup"), 0o600))
	r.rejoinInPlace(c) // It has the waiting commits already, so it does not acknowledge them.
	a.awaitCommits(first, second)
	check(t, os.Remove(stray))
	a.holdFor(c)
	for range 100 { // It returns by itself, however the server's threads are scheduled.
		check(t, a.inst.Acknowledge(timeoutContext(t, eventTimeout), "witness-bin.000001", 4))
	}
	r.rejoinInPlace(b)
	check(t, b.ProbePartner(t.Context(), a.asPeer()))
	if got := a.examine(b) + b.examine(a); strings.Contains(got, "acknowledge") || !strings.Contains(got, "as replica") {
		t.Errorf("doctor: %s", got)
	}

	// The next exchange happens while the primary's agent is down and the mirror is connected.
	check(t, a.Engine.Close())
	a.openEngine()
	r.assignRoles(a, b)
	if got := a.mustObserve(); got.Mirror.Attached || hasWarning(got, "foreign_semi_sync_replica") {
		t.Errorf("the former mirror counts as the mirror or as a foreign server: %+v", got)
	}
	a.becomePrimary(b)
	c.assertExcluded(a)
	a.crash()
	a.becomePrimary(b)
	c.assertExcluded(a)
	b.awaitPosition(a)
}

// TestReplacedMirrorExcluded: a pair without replicas also keeps its former mirror out, and the new one can take over.
func TestReplacedMirrorExcluded(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	c := a.newSibling("c")
	client, peer := a.openClient(""), c.asPeer()
	check(t, client.ExecAll(t.Context(), "begin", "insert into shop.t values (1, 'open')"))
	peer.KeepReleased = true
	check(t, a.Promote(timeoutContext(t, eventTimeout), peer))
	check(t, client.ExecAll(timeoutContext(t, eventTimeout), "commit"))
	if got := a.mustObserve(); got.Commits != engine.CommitsAlone || len(a.missingRows([]int64{1})) > 0 {
		t.Errorf("clients have noticed the new mirror: %+v", got)
	}

	// The pair becomes strict. Only the agent's own commit waits, which must not block the clone.
	peer.KeepReleased, peer.Alone = false, true
	check(t, a.Promote(timeoutContext(t, eventTimeout), peer))
	b.assertExcluded(a)
	c.becomeMirror(a)
	a.holdFor(c)
	a.crash()
	c.becomePrimary(a)
	a.becomeMirror(c)
	c.holdFor(a)
}

// TestCloneBlocked: a clone never completes a client's waiting commit. The primary reports what to do.
func TestCloneBlocked(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("create database shop", "create table shop.t (n int primary key)")
	a.becomePrimary(b)
	commit := a.startWaitingCommit("insert into shop.t values (1)")
	followed := make(chan error, 1)
	go func() { followed <- b.Follow(t.Context(), a.asPeer(), nil) }()
	a.awaitState("warns", func(s engine.State) bool { return hasWarning(s, "clone_blocked") })
	assertWaiting(t, commit)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.awaitCommits(commit, followed)
}

// TestReplicaCloneYields: a replica's clone is canceled if it stalls while it holds a lock, or keeps a new mirror out.
func TestReplicaCloneYields(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	c, d := a.newSibling("c"), a.newSibling("d")
	r := &roster{hosts: []*host{a, b, c, d}}
	r.assignRoles(a, b)
	a.awaitState("admits replicas", func(s engine.State) bool { return !s.ReplicasWait })
	peer, followed, frozen := a.asPeer(), make(chan error, 1), make(chan struct{})
	peer.Async = true
	follow := func() {
		followed <- c.Follow(t.Context(), peer, func(p engine.Progress) {
			if p.Done > 0 {
				<-frozen
			}
		})
	}
	go follow()
	a.awaitState("sends a backup", func(engine.State) bool { return strings.Contains(c.mustObserve().Step, "%") })
	stop := a.startPolling()
	check(t, a.openClient("").ExecAll(timeoutContext(t, transferStallTimeout/2), "backup stage start", "backup stage end"))
	stop()
	close(frozen)
	if err := <-followed; err == nil {
		t.Fatal("a canceled clone has succeeded")
	}

	go follow()
	a.awaitState("warns", func(s engine.State) bool { return hasWarning(s, "clone_blocked") })
	r.assignRoles(a, d)
	a.becomePrimary(d)
	a.awaitState("admits the mirror", func(engine.State) bool {
		return a.inst.CheckStreaming(t.Context(), a.Address(), a.accounts().Mirror(), a.Password("")) == nil
	})
	if err := <-followed; err == nil {
		t.Error("a clone has finished while a commit waits")
	}
}

// TestAccountsInheritTLS: the added accounts are no way around the TLS requirements of the replication account.
func TestAccountsInheritTLS(t *testing.T) {
	t.Parallel()
	a, b := newLonePrimary(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("alter user witness_replication require issuer '/CN=ca' subject '/CN=db'")
	(&roster{hosts: []*host{a, b, a.newSibling("c")}}).assignRoles(a, b)
	a.awaitState("admits replicas", func(s engine.State) bool { return !s.ReplicasWait })
	for _, user := range []string{a.accounts().Mirror(), a.accounts().Replica()} {
		if got := a.queryValue("show create user '" + user + "'"); !strings.Contains(got, "'/CN=ca' SUBJECT '/CN=db'") {
			t.Error(got)
		}
	}
}

// TestReplicaFollowsPrimary: a frozen replica does not hold up a switchover and needs no clone afterwards. One that is
// ahead of the next primary saves its transactions.
func TestReplicaFollowsPrimary(t *testing.T) {
	t.Parallel()
	r, a, b, c := newTrio(t, 0)
	check(t, c.lastRun().Signal(unix.SIGSTOP))
	a.mustExec("create table shop.big (n int auto_increment primary key, v longblob)")
	eventually(t, "a dump thread that is blocked", func() error {
		a.mustExec("insert into shop.big (v) values (repeat('x', 500000))")
		if a.findSession(func(s sqlconn.Row) bool {
			return s["user"] == a.accounts().Replica() && s["state"] == "Writing to net"
		}) == "" {
			return errors.New("there is none")
		}
		return nil
	})
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	r.assignRoles(b, a)
	b.becomePrimary(a)
	r.rejoin(a)
	b.holdFor(a)
	check(t, c.lastRun().Signal(unix.SIGCONT))
	r.rejoinInPlace(c)

	a.mustExec("stop slave io_thread")
	b.startWaitingCommit("insert into shop.t values (1, 'only on c')")
	c.awaitPosition(b)
	b.crash()
	r.assignRoles(a, b)
	a.becomePrimary(b)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	r.assignRoles(a, b) // Epochs pass while a host is away, as when a spare becomes the mirror.
	if r.rejoin(b) || len(r.diverged) != 1 || !r.diverged[0].Unacknowledged {
		t.Errorf("the former primary has lost nothing, but was cloned or saved %+v", r.diverged)
	}
	r.diverged = nil
	if !r.rejoin(c) || len(r.diverged) != 1 || r.diverged[0].Commits != 1 || !r.diverged[0].Replicated {
		t.Errorf("the replica was ahead, and saved %+v", r.diverged)
	}
	c.awaitSaved("1 in shop.t", engine.SeverityNotice)
	awaitSameRows(t, a, c)
}

// TestPromoteReplica: both hosts of an armed pair are lost. The primary returns, and counts and keeps what was lost.
func TestPromoteReplica(t *testing.T) {
	t.Parallel()
	r, a, b, c := newTrio(t, 0)
	c.mustExec("stop slave io_thread")
	a.mustExec("set timestamp = 1700000000", "insert into shop.t values (1, 'lost'), (2, 'lost')",
		"set timestamp = 1700000007", "insert into shop.t values (3, 'lost')")
	a.holdFor(b) // A commit of the agent's own.
	b.crash()
	check(t, a.lastRun().Signal(unix.SIGSTOP))
	c.mustExec("start slave io_thread")
	r.assignRoles(c, a)
	c.becomePrimary(a)
	check(t, c.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.crash()
	r.rejoin(a)
	kept, err := a.listSavedDirs()
	if err != nil || len(kept) != 1 || !kept[0].onlyCopy() || kept[0].Rows["shop.t"] != 3 || len(r.diverged) != 1 {
		t.Fatalf("kept %+v, reported %+v: %v", kept, r.diverged, err)
	}
	if d := r.diverged[0]; d.Commits != 2 || d.Unacknowledged || d.Span != 7*time.Second || d.Bytes == 0 || d.SavedIn != kept[0].path {
		t.Errorf("reported %+v", d)
	}
	c.holdFor(a)
}

// TestDelayedReplica: the delay survives a rejoin and causes no warning. A promotion applies everything.
func TestDelayedReplica(t *testing.T) {
	t.Parallel()
	r, a, _, c := newTrio(t, time.Hour)
	a.mustExec("insert into shop.t values (1, 'later')")
	c.awaitPosition(a)
	c.backlog.progress = time.Now().Add(-time.Minute)
	if got := c.mustObserve(); hasWarning(got, "applier_stalled") || hasWarning(got, "mirror_behind") {
		t.Errorf("warnings: %+v", got.Warnings)
	}

	c.mustExec("stop slave io_thread", "set global rpl_semi_sync_slave_enabled = on", "start slave io_thread")
	a.awaitState("notices", func(s engine.State) bool { return hasWarning(s, "foreign_semi_sync_replica") })
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.awaitState("still counts its commits as released", func(s engine.State) bool {
		return hasWarning(s, "foreign_semi_sync_replica") && s.Commits == engine.CommitsAlone
	})
	if got := c.mustObserve(); got.Following || got.Async || !strings.Contains(c.examine(a), "replica acknowledges") {
		t.Errorf("a replica that acknowledges: %+v", got)
	}
	r.rejoinInPlace(c)
	if stopped, err := c.Retire(timeoutContext(t, eventTimeout), a.asPeer()); !stopped {
		t.Fatalf("a removed replica keeps running: %v", err)
	}
	if r.rejoin(c) || len(c.missingRows([]int64{1})) == 0 {
		t.Error("a rejoin has canceled the delay")
	}
	a.crash()
	r.assignRoles(c, a)
	c.becomePrimary(a)
	if len(c.missingRows([]int64{1})) > 0 {
		t.Error("the promotion has discarded the relay log")
	}
}
