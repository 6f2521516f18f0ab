//go:build linux

package mariadb

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/lease"
)

// TestFailover: the primary is killed under load, the mirror takes over with every acknowledged row, and the old
// primary comes back as the new mirror without a clone.
func TestFailover(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	var acknowledged []int64
	for round := range 2 {
		w := a.startWriters(8, int64(round)*1_000_000)
		eventually(t, "rows", func() error { return atLeast(w.count(), 100) })
		mark := a.mustObserve().Mirror.Confirmed
		a.crash()
		if mark.IsZero() || !a.awaitExact().Contains(mark) || !b.awaitExact().Contains(mark) {
			t.Errorf("%+v was confirmed, and the copies have %+v and %+v", mark, a.awaitExact(), b.awaitExact())
		}
		check(t, b.promoteWith(a, b.awaitExact().End()))
		acknowledged = append(acknowledged, w.stopWriters()...)
		if lost := b.missingRows(acknowledged); len(lost) > 0 {
			t.Fatalf("round %d: of %d acknowledged rows %d are lost: %v", round, len(acknowledged), len(lost), lost)
		}
		if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
			t.Errorf("rejoined by %q", steps)
		}
		if notice, err := a.savedDirsNotice(); notice != "" || err != nil {
			t.Errorf("an ordinary failover has left the warning %q: %v", notice, err)
		}
		b.holdFor(a)
		a.awaitState("follows", func(s engine.State) bool { return s.Promotable && s.Following })
		a, b = b, a
	}
	t.Logf("%d acknowledged rows, none lost", len(acknowledged))
}

// TestBothKilled: primary and mirror die at once, and only the mirror comes back. What it had received and not applied
// is in its relay log, which the server itself would delete.
func TestBothKilled(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("stop slave sql_thread") // So that there is something to apply, on a quick machine too.
	w := a.startWriters(8, 0)
	eventually(t, "rows", func() error { return atLeast(w.count(), 100) })
	a.crash()
	received := b.awaitExact().End()
	b.crash()
	acknowledged := w.stopWriters()
	stopped := b.awaitExact()
	if !stopped.Contains(received) || b.mustObserve().Position.Offset != stopped.End().Offset {
		t.Errorf("the mirror had received %+v, and reports %+v while it is stopped", received, stopped)
	}
	b.startManually()
	if got := b.awaitExact(); got.End() != stopped.End() {
		t.Errorf("the mirror had %+v, and reports %+v after a start", stopped, got)
	}
	beyond := stopped.End()
	beyond.Offset++
	if err := b.promoteWith(a, beyond); !errors.Is(err, engine.ErrOlder) {
		t.Fatalf("promotion without the mark: %v", err)
	}
	check(t, b.promoteWith(a, stopped.End()))
	if lost := b.missingRows(acknowledged); len(lost) > 0 {
		t.Fatalf("of %d acknowledged rows %d are lost: %v", len(acknowledged), len(lost), lost)
	}
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	awaitSameRows(t, a, b)
}

// awaitSameRows waits until both hosts have the same rows.
func awaitSameRows(t testing.TB, a, b *host) {
	t.Helper()
	const sum = "select concat(count(*), ' ', coalesce(sum(crc32(concat(n, who))), 0)) from shop.t"
	eventually(t, "the same rows", func() error {
		if b.queryValue("select count(*) from information_schema.tables where table_schema = 'shop' and "+
			"table_name = 't'") == "0" {
			return errors.New("the table has not arrived")
		}
		if x, y := a.queryValue(sum), b.queryValue(sum); x != y {
			return errors.New(x + " and " + y)
		}
		return nil
	})
}

// TestSwitchover switches over and back under load.
func TestSwitchover(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for round := range 2 {
		w := a.startWriters(4, int64(round)*1_000_000)
		eventually(t, "rows", func() error { return atLeast(w.count(), 50) })
		began := time.Now()
		done, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
		check(t, err)
		handed := time.Since(began)
		b.becomePrimary(a)
		t.Logf("handed over in %v, served in %v", handed, time.Since(began))
		if acknowledged := w.stopWriters(); !done.MirrorHasEverything || len(b.missingRows(acknowledged)) > 0 {
			t.Errorf("%+v: lost %v", done, b.missingRows(acknowledged))
		}
		if steps := a.becomeMirror(b); strings.Contains(steps, "clone") || strings.Contains(steps, "keep") {
			t.Errorf("rejoined by %q", steps)
		}
		b.holdFor(a)
		awaitSameRows(t, a, b)
		a, b = b, a
	}

	// An agent that died before it recorded its new role has left a mirror that acknowledges commits.
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Role = instance.HandedOver }))
	if b.mustObserve().Following {
		t.Error("a mirror counts as following before its role is recorded")
	}
	b.becomeMirror(a)
	if got := b.inst.ReadMeta(); got.Role != instance.WasMirror || got.Behind {
		t.Errorf("after following again: %+v", got)
	}
	a.holdFor(b)
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Role = instance.HandedOver }))
	check(t, b.openClient("").ExecAll(timeoutContext(t, eventTimeout), "lock tables shop.t read"))
	a.mustExec("insert into shop.t values (-1, 'in the relay log')")
	a.crash()
	b.becomePrimary(a)
	if len(b.missingRows([]int64{-1})) > 0 {
		t.Error("the promotion has discarded the relay log")
	}
}

// TestSwitchoverLocked hands over while one session waits for a row lock whose holder can continue only if writes
// are allowed.
func TestSwitchoverLocked(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'one'), (2, 'two')")
	holder, waiter := a.openClient(""), a.openClient("")
	check(t, holder.ExecAll(timeoutContext(t, eventTimeout), "start transaction",
		"update shop.t set who = 'held' where n = 1"))
	go func() { _ = waiter.ExecAll(t.Context(), "update shop.t set who = 'waits' where n = 1") }()
	eventually(t, "a statement that waits", func() error {
		if a.findSession(func(s sqlconn.Row) bool { return strings.Contains(s["info"], "'waits'") }) == "" {
			return errors.New("there is none")
		}
		return nil
	})
	began := time.Now()
	_, err := a.HandOver(timeoutContext(t, eventTimeout), b.asPeer())
	check(t, err)
	t.Logf("handed over in %v", time.Since(began))
	b.becomePrimary(a)
	// The waiting update may have run after the holder was terminated. The holder never committed.
	if got := b.queryValue("select who from shop.t where n = 1"); got == "held" {
		t.Errorf("the row is %q", got)
	}
}

// TestForced checks that commits acknowledged without the mirror are saved after a forced failover.
func TestForced(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	b.mustExec("stop slave")
	a.mustExec("insert into shop.t values (1, 'alone'), (2, 'alone')", "insert into shop.t values (3, 'alone')")
	a.crash()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout))) // As the agent does when no mirror is available.
	if steps := a.becomeMirror(b); !strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	kept, err := a.listSavedDirs()
	check(t, err)
	// The engine may have committed something itself.
	if len(kept) != 1 || kept[0].Transactions < 2 || !kept[0].onlyCopy() || kept[0].Rows["shop.t"] != 3 {
		t.Errorf("kept: %+v", kept)
	}
	a.awaitState("reports the saved data",
		func(s engine.State) bool { return strings.Contains(lease.JoinWarnings(s.Warnings), "3 in shop.t") })
	awaitSameRows(t, a, b)
}

// TestPowerLost: a rebooted mirror is not promoted until it has caught up. It resumes from its tables, which its logs
// may not match.
func TestPowerLost(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.crash()
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Boot = "another" }))
	if got := b.mustObserve(); got.Promotable || !strings.Contains(got.NotPromotable, "has rebooted") {
		t.Errorf("after a loss of power: %+v", got)
	}
	if err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer()); err == nil {
		t.Error("promoted")
	}
	check(t, a.ReleaseCommits(timeoutContext(t, eventTimeout)))
	a.mustExec("insert into shop.t values (1, 'meanwhile')")
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	a.holdFor(b)
	awaitSameRows(t, a, b)
	if got := b.mustObserve(); !got.Promotable {
		t.Errorf("caught up: %+v", got)
	}
}

// TestLocalStatements checks that ANALYZE on a mirror stops its applier but needs no clone, and that commits
// acknowledged meanwhile survive a promotion.
func TestLocalStatements(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	stopped := func() {
		t.Helper()
		b.mustExec("analyze table shop.t")
		a.mustExec("insert into shop.t select 1 + coalesce(max(n), 0), 'next' from shop.t")
		b.awaitState("has stopped", func(s engine.State) bool { return !s.Following })
	}
	stopped()
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	a.holdFor(b)
	stopped()
	a.mustExec("insert into shop.t values (77, 'confirmed')")
	a.crash()
	b.becomePrimary(a)
	if got := b.queryValue("select count(*) from shop.t"); got != "3" {
		t.Errorf("%s rows", got)
	}
}

// TestUnreachablePrimary: a promotion does not wait for an unreachable primary, and acknowledges nothing if that
// primary resumes.
func TestUnreachablePrimary(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'before')")
	r, err := a.findServer()
	check(t, err)
	check(t, r.Signal(unix.SIGSTOP))
	began := time.Now()
	b.becomePrimary(a)
	t.Logf("served in %v", time.Since(began))
	check(t, r.Signal(unix.SIGCONT))
	a.startWaitingCommit("insert into shop.t values (2, 'never')")
	check(t, a.Fence(timeoutContext(t, eventTimeout)))
	eventually(t, "the new primary has forgotten the old one", func() error {
		c := b.openClient("")
		defer c.Close()
		if at, err := c.ReplicaStatus(timeoutContext(t, eventTimeout)); err != nil || at.Configured {
			return fmt.Errorf("%+v, %w", at, err)
		}
		// hasRelayLog would take a leftover for the relay log of a mirror.
		if files, err := binlog.Files(b.inst.ReadMeta().Relay); err != nil || len(files) > 0 {
			return fmt.Errorf("%v, %w", files, err)
		}
		return nil
	})
	if steps := a.becomeMirror(b); strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q", steps)
	}
	awaitSameRows(t, a, b)
}

// TestAcceptLoss: if the primary is lost for good, an administrator can promote a mirror that lost power, with the data
// that it has.
func TestAcceptLoss(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	b.mustExec("stop slave sql_thread")
	a.mustExec("insert into shop.t values (1, 'received')")
	a.crash()
	b.crash()
	check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Boot = "another" }))
	if err := b.Promote(timeoutContext(t, eventTimeout), a.asPeer()); err == nil ||
		!strings.Contains(err.Error(), "delete "+b.inst.Path(instance.MetaFile)) {
		t.Errorf("after a loss of power: %v", err)
	}
	check(t, os.Remove(b.inst.Path(instance.MetaFile)))
	if got := b.mustObserve(); !got.Promotable || !got.History.LossAccepted || got.SystemID != a.mustObserve().SystemID {
		t.Errorf("accepted: %+v", got)
	}
	check(t, b.promoteWith(a, a.awaitExact().End().WholeBranch()))
	if !b.mustObserve().History.LossAccepted {
		t.Error("the promotion has withdrawn the acceptance")
	}
	if got := b.queryValue("select count(*) from shop.t"); got != "1" {
		t.Errorf("%s rows", got)
	}
}
