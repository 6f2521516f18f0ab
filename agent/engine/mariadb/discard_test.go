//go:build linux

package mariadb

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/process"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// TestRevertedPrimary: a primary on an older disk is refused. If it opens all the same, its mirror keeps what it has
// applied and received until an operator asks for a clone, and the saved transactions can be replayed.
func TestRevertedPrimary(t *testing.T) {
	t.Parallel()
	a, b := newPair(t, func(c *Config) { c.Settings["max_relay_log_size"] = "4096" })
	snapshot := a.cfg.DataDir + ".snapshot"
	check(t, a.lastRun().Signal(unix.SIGSTOP))
	eventually(t, "a snapshot", func() error { // The agent's temporary files may vanish meanwhile.
		return exec.CommandContext(t.Context(), "cp", "-aT", a.cfg.DataDir, snapshot).Run()
	})
	check(t, a.lastRun().Signal(unix.SIGCONT))
	a.mustExec("insert into shop.t values (0, 'applied')")
	awaitSameRows(t, a, b)
	b.mustExec("stop slave sql_thread")
	a.mustExec("insert into shop.t select seq, 'spans relay logs' from shop.seq_1_to_2000")
	a.crash()
	mark := b.awaitExact().End()
	copyDir(t, snapshot, a.cfg.DataDir)
	if err := a.promoteWith(b, mark); !errors.Is(err, engine.ErrOlder) {
		t.Fatalf("promotion of the older disk: %v", err)
	}
	a.becomePrimary(b)
	a.mustRelease()

	defer a.startPolling()()
	var reported engine.Divergence
	peer := a.asPeer()
	peer.Mirror, peer.Keep = b.asPeer().Mirror, []lineage.Point{mark.WholeBranch()}
	peer.OnDiverged = func(d engine.Divergence) { reported = d }
	before := b.inst.ReadMeta()
	for step, change := range map[string]func(*engine.Peer, *instance.Meta){
		"relay log reset": func(p *engine.Peer, _ *instance.Meta) { p.Delay = time.Hour },
		"clone":           func(_ *engine.Peer, n *instance.Meta) { n.Boot = "another" },
	} {
		changed := peer
		check(t, b.inst.UpdateMeta(func(n *instance.Meta) { change(&changed, n) }))
		err := b.Follow(timeoutContext(t, eventTimeout), changed, nil)
		again := b.Follow(timeoutContext(t, eventTimeout), changed, func(p engine.Progress) {
			t.Errorf("%s: a retry makes the mirror unpromotable: %v", step, p)
		})
		check(t, b.inst.UpdateMeta(func(n *instance.Meta) { n.Boot = before.Boot }))
		if !errors.Is(err, engine.ErrKeepsCommits) || !errors.Is(again, engine.ErrKeepsCommits) ||
			!b.awaitExact().Contains(mark) || !b.mustObserve().Promotable {
			t.Fatalf("%s: %v, and the mirror is %+v", step, err, b.mustObserve())
		}
	}
	check(t, b.Reclone(timeoutContext(t, eventTimeout), peer, nil))
	if reported.Commits != 2 || reported.Unacknowledged {
		t.Fatalf("reported %+v", reported)
	}
	b.awaitSaved("2001 in shop.t", engine.SeverityCritical)

	// The command in the manual.
	replay := exec.CommandContext(t.Context(), "sh", "-c",
		`grep -aEv '^/\*.*SET @@session\.(gtid_seq_no|server_id)=' transactions.sql | "$@" --binary-mode`, "sh",
		testbed.base+"/bin/mariadb", "--no-defaults", "--socket="+a.cfg.Socket, "--user="+a.cfg.User)
	replay.Dir = reported.SavedIn
	if output, err := replay.CombinedOutput(); err != nil || a.queryValue("select count(*) from shop.t") != "2001" {
		t.Fatalf("the saved rows were not restored: %v: %s", err, output)
	}
	if a.awaitExact().Contains(mark) {
		t.Error("the replay has continued the old branch")
	}
	awaitSameRows(t, a, b)
}

// TestKilledWait: a commit whose wait was killed is reported at once, and after a failover even if no poll saw it.
func TestKilledWait(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	killWait := func(statement string) {
		t.Helper()
		b.mustExec("stop slave io_thread")
		done := a.startWaitingCommit(statement)
		eventually(t, "a commit without the mirror", func() error {
			if id := a.findSession(sqlconn.Row.WaitsForMirror); id != "" {
				a.mustExec("kill query " + id)
			}
			return atLeast(len(done), 1)
		})
		check(t, <-done)
	}
	killWait("insert into shop.t values (1, 'seen')")
	a.awaitState("warns and records", func(s engine.State) bool {
		return hasWarning(s, "commit_wait_killed") && a.inst.ReadMeta().CanceledWaits > 0
	})
	b.mustExec("start slave io_thread")
	a.awaitState("the mirror has the commit", func(s engine.State) bool {
		return !hasWarning(s, "commit_wait_killed") && a.inst.ReadMeta().CanceledWaits == 0
	})

	killWait("insert into shop.t values (2, 'unseen')")
	a.mustExec("flush local engine logs")
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	var reported engine.Divergence
	peer := b.asPeer()
	peer.Keep = []lineage.Point{a.awaitExact().End()}
	if err := a.Follow(timeoutContext(t, eventTimeout), peer, nil); !errors.Is(err, engine.ErrKeepsCommits) || a.inst.ReadMeta().Behind {
		t.Fatalf("truncation of a point to keep: %v", err)
	}
	peer.Keep, peer.OnDiverged = nil, func(d engine.Divergence) { reported = d }
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func(crashed *process.Run) { // Interrupt the truncating start.
		for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
			if r := a.lastRun(); r != nil && r != crashed {
				cancel()
			}
		}
	}(a.lastRun())
	if err := a.Follow(ctx, peer, nil); err == nil || reported.Unacknowledged {
		t.Fatalf("the interrupted rejoin has reported %+v: %v", reported, err)
	}
	a.awaitState("the server has started", func(s engine.State) bool { return !s.Running || s.Role == engine.RoleMirror })
	a.followWith(b, peer)
	if reported.Commits != 1 || reported.Unacknowledged || reported.CanceledWaits == 0 || !filesys.Exists(reported.SavedIn) {
		t.Errorf("reported %+v", reported)
	}
	a.awaitSaved("1 in shop.t", engine.SeverityCritical)
}

// TestEncryptedTail: a binlog that the agent cannot read is saved whole, and the rejoin needs no clone and no warning.
func TestEncryptedTail(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	for _, h := range []*host{a, b} {
		keys := h.cfg.DataDir + ".keys"
		check(t, os.WriteFile(keys, []byte("1;"+strings.Repeat("ab", 32)+"\n"), 0o644))
		h.addOption("plugin_load_add=file_key_management\nloose_file_key_management_filename=" + keys + "\nencrypt_binlog=ON")
	}
	a.becomePrimary(b)
	a.mustRelease()
	b.becomeMirror(a)
	a.holdFor(b)
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20))")
	b.mustExec("stop slave io_thread")
	a.startWaitingCommit("insert into shop.t values (1, 'waits')")
	mark := b.awaitExact().End()
	a.crash()
	check(t, b.promoteWith(a, mark))
	steps := a.becomeMirror(b)
	saved, err := filepath.Glob(a.cfg.DataDir + ".diverged-*/witness-bin.*")
	check(t, err)
	if notice, err := a.savedDirsNotice(); err != nil || notice != "" || len(saved) == 0 || strings.Contains(steps, "clone") {
		t.Errorf("rejoined by %q, saved %v, warned %q: %v", steps, saved, notice, err)
	}
	if large, err := a.savedDirWarnings(t.Context(), 1); len(large) != 1 || large[0].Code != "diverged_data_large" {
		t.Errorf("above the size limit: %+v, %v", large, err)
	}

	// A restarted standby meets a new term. Only its server can read the relay log.
	b.holdFor(a)
	a.mustExec("stop slave sql_thread")
	b.mustExec("for i in 1..300 do insert into shop.t values (i, 'received'); end for")
	b.crash()
	a.crash()
	_, err = a.ensureRunning(t.Context(), false)
	check(t, err)
	b.becomePrimary(a)
	f := &rejoin{Engine: a.Engine, peer: b.asPeer()}
	check(t, f.readUpstream(t.Context()))
	for from := range f.up.history {
		f.up.history[from] -= min(5, f.up.history[from])
	}
	relay, err := binlog.Files(a.inst.ReadMeta().Relay)
	if err != nil || f.isRelayWithin(t.Context(), relay, serverState{}) {
		t.Errorf("the last transactions in %v were overlooked: %v", relay, err)
	}
	a.becomeMirror(b)
	if notice, err := a.savedDirsNotice(); err != nil || notice != "" {
		t.Errorf("warned %q: %v", notice, err)
	}
}

// TestDelayedTail: a delayed replica saves what only its relay log has, and keeps its delay.
func TestDelayedTail(t *testing.T) {
	t.Parallel()
	r, a, b, c := newTrio(t, time.Hour)
	a.mustRelease()
	b.mustExec("stop slave io_thread")
	a.mustExec("insert into shop.t values (1, 'only on c')")
	c.awaitPosition(a)
	a.crash()
	r.assignRoles(b, a)
	b.becomePrimary(a)
	b.mustRelease()
	if cloned := r.rejoin(c); cloned || len(r.diverged) != 1 || r.diverged[0].Commits != 1 || !r.diverged[0].Replicated {
		t.Fatalf("cloned %v, reported %+v", cloned, r.diverged)
	}
	c.awaitSaved("1 in shop.t", engine.SeverityNotice)
	output, err := exec.Command("sh", "-c", "cd "+r.diverged[0].SavedIn+"; cat summary.json; grep '^###' transactions.sql").Output()
	if err != nil || !strings.Contains(string(output), "only on c") {
		t.Errorf("the commands in the manual print %s: %v", output, err)
	}
}

// TestStuckCommits: stuck commits count as unacknowledged only if the agent has watched them until the server's exit.
func TestStuckCommits(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	for _, watched := range []bool{true, false} {
		b.mustExec("stop slave io_thread")
		a.startWaitingCommit("insert into shop.t values (1, 'stuck')")
		a.awaitState("records the stall", func(engine.State) bool { return a.inst.ReadMeta().Stuck })
		if !watched {
			check(t, a.Close())
			a.openEngine()
		}
		a.crash()
		b.becomePrimary(a)
		b.mustRelease()
		var draft, reported engine.Divergence
		peer := b.asPeer()
		peer.OnSaving = func(d engine.Divergence) {
			if !a.inst.ReadMeta().Behind { // The truncation has not begun.
				draft = d
			}
		}
		peer.OnDiverged = func(d engine.Divergence) { reported = d }
		a.followWith(b, peer)
		if reported.Commits != 1 || reported.Unacknowledged != watched || draft != reported {
			t.Fatalf("watched %v: drafted %+v, reported %+v", watched, draft, reported)
		}
		b.holdFor(a)
		b.awaitState("the mirror has confirmed", func(engine.State) bool { return !b.inst.ReadMeta().Alone })
		a, b = b, a
	}
}

// TestExternalRelayLog: a clone does not replace the data before the transactions in an external log are saved.
func TestExternalRelayLog(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	b.addOption("relay_log=" + b.cfg.DataDir + "-relay")
	a.becomePrimary(b)
	a.mustRelease()
	a.mustExec("create database shop", "create table shop.t (n bigint primary key)")
	b.becomeMirror(a)
	a.holdFor(b)
	b.mustExec("stop slave sql_thread")
	f := &rejoin{Engine: b.Engine, peer: a.asPeer()}
	check(t, f.readUpstream(t.Context()))
	a.mustExec("insert into shop.t values (1)")
	b.crash()
	if err := f.saveDataDir(timeoutContext(t, 0)); err == nil || b.inst.ReadMeta().Role != instance.WasMirror {
		t.Fatalf("the data was replaced without an export: %v", err)
	}
	var draft engine.Divergence
	f.peer.OnSaving = func(d engine.Divergence) {
		if filesys.Exists(b.cfg.DataDir) {
			draft = d
		}
	}
	check(t, f.saveDataDir(t.Context()))
	if draft.Commits != 1 || draft.Unacknowledged || !filesys.Exists(draft.SavedIn) {
		t.Errorf("a crash right after the move would report %+v", draft)
	}
	if saved, err := b.listSavedDirs(); err != nil || len(saved) != 1 || saved[0].Rows["shop.t"] != 1 {
		t.Errorf("saved %+v: %v", saved, err)
	}
}

// TestSavedTwice: a saved directory that was put back into use is not judged by its old report, even if the agent dies
// before it has written the new one.
func TestSavedTwice(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	f := &rejoin{Engine: b.Engine, peer: a.asPeer()}
	check(t, f.readUpstream(t.Context()))
	a.mustExec("insert into shop.t values (1, 'only here')")
	awaitSameRows(t, a, b)
	b.crash()
	f.aside = b.siblingDirs().AsideName() + "x"
	stale := summary{Time: "t", Directory: f.aside, Verified: true}.forStore(summary{}).Summary
	check(t, errors.Join(os.WriteFile(b.inst.Path(datadir.SummaryFile), stale, 0o600),
		os.WriteFile(b.inst.Path(statementsFile), nil, 0o600), os.WriteFile(b.inst.Path(receivedFile), nil, 0o600)))
	var verdicts []datadir.Verdict
	f.progress = func(engine.Progress) { // A crash can follow any step.
		dirs, err := b.savedStore().List()
		check(t, err)
		for _, dir := range dirs {
			verdicts = append(verdicts, dir.Verdict)
		}
	}
	check(t, f.saveDataDir(t.Context()))
	if len(verdicts) == 0 || slices.Contains(verdicts, datadir.Delete) {
		t.Errorf("the verdicts before the new summary are %v, want the directory kept", verdicts)
	}
	dirs, err := b.listSavedDirs()
	check(t, err)
	if !slices.ContainsFunc(dirs, func(k savedDir) bool { return k.Rows["shop.t"] == 1 && k.Incomplete == "" }) {
		t.Errorf("the row was not exported: %+v", dirs)
	}
	if !slices.ContainsFunc(dirs, func(k savedDir) bool {
		files, _ := os.ReadDir(k.path)
		return len(files) == 2 && !k.known
	}) {
		t.Errorf("the old export is not kept in a directory of its own: %+v", dirs)
	}
}

// TestJoinedMirrorWithLocalWrites: they were not received, so they are no sign of a reverted primary.
func TestJoinedMirrorWithLocalWrites(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustRelease()
	peer := a.asPeer()
	peer.Joined = true
	for _, crash := range []bool{false, true} {
		awaitSameRows(t, a, b)
		b.mustExec("insert into shop.t values (1001, 'local')", "insert into shop.t values (1002, 'local')")
		a.mustExec("insert into shop.t select 1 + coalesce(max(n), 0), 'next' from shop.t")
		b.awaitState("has stopped", func(s engine.State) bool { return !s.Following })
		if crash {
			b.crash()
		}
		if steps := b.followWith(a, peer); !strings.Contains(steps, "clone") {
			t.Errorf("crash %t: rejoined by %q", crash, steps)
		}
	}
	b.awaitSaved("2 in shop.t", engine.SeverityCritical)
}

// TestPurgedErrantTransaction: the local write has the sequence number of an acknowledged commit, which must not count
// as applied.
func TestPurgedErrantTransaction(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	awaitSameRows(t, a, b)
	b.mustExec("stop slave sql_thread", "insert into shop.t values (1001, 'local')", "flush binary logs",
		"/*M!110400 set global slave_connections_needed_for_purge = 0 */")
	eventually(t, "the purge", func() error {
		b.mustExec("flush local engine logs", "purge binary logs before now() + interval 1 day")
		files, err := binlog.Files(b.inst.ReadMeta().Binlog)
		return errors.Join(err, atLeast(1, len(files)))
	})
	a.mustExec("insert into shop.t values (1, 'acknowledged')")
	b.mustNeedClone(a)
	b.awaitWarning("diverged_data_kept", "")
}

// TestRevertedDataDisk: a mirror's logs on another disk do not prove what its tables hold.
func TestRevertedDataDisk(t *testing.T) {
	t.Parallel()
	a, b := newHosts(t)
	logs, snapshot := b.makeDir("logs"), b.cfg.DataDir+".snapshot"
	b.addOption("log_bin=" + logs + "/bin\nrelay_log=" + logs + "/relay")
	a.becomePrimary(b)
	a.mustRelease()
	a.awaitDeferred()
	a.mustExec("create database shop", "create table shop.t (n bigint primary key, who varchar(20))")
	b.becomeMirror(a)
	check(t, b.Stop(timeoutContext(t, eventTimeout)))
	check(t, b.Close())
	copyDir(t, b.cfg.DataDir, snapshot)
	b.openEngine()
	b.becomeMirror(a)
	a.mustExec("insert into shop.t values (1, 'acknowledged')")
	awaitSameRows(t, a, b)
	b.crash()
	check(t, b.Close())
	copyDir(t, snapshot, b.cfg.DataDir)
	b.openEngine()
	check(t, b.inst.RemoveStamps()) // The relay log must be proof enough.
	b.mustNeedClone(a)
}

// mustNeedClone checks that a mirror which lacks row 1 is not promoted, and gets the row without an operator.
func (h *host) mustNeedClone(primary *host) {
	h.t.Helper()
	peer := primary.asPeer()
	if err := h.Promote(timeoutContext(h.t, eventTimeout), peer); err == nil {
		h.t.Fatalf("promoted without the rows %v", h.missingRows([]int64{1}))
	}
	primary.mustRelease()
	peer.Joined = true
	if steps := h.followWith(primary, peer); !strings.Contains(steps, "clone") {
		h.t.Errorf("rejoined by %q", steps)
	}
	awaitSameRows(h.t, primary, h)
}

// TestRefusalNamesCause checks that an older disk is blamed only if the primary has begun another term.
func TestRefusalNamesCause(t *testing.T) {
	t.Parallel()
	own := binlog.History{{Server: 1}: 10, {Server: 2}: 100}.Lineage(false)
	for history, want := range map[string]string{"0-1-10,0-2-40": "is being replayed", "0-2-40,0-3-41": "older disk"} {
		f := &rejoin{peer: engine.Peer{Host: "a", Keep: []lineage.Point{own.End()}}}
		var err error
		f.up.history, err = binlog.ParseHistory(history)
		check(t, err)
		f.up.position = f.up.history.End()
		_, err = f.judge(datadir.Evidence{Own: own, Primary: f.up.history.Lineage(true)})
		if !errors.Is(err, engine.ErrKeepsCommits) || !strings.Contains(err.Error(), want) {
			t.Errorf("with the primary at %s: got %v, want %q", history, err, want)
		}
	}
}
