//go:build linux

package mariadb

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// TestTruncatedCommits checks that a commit which both hosts had is not erased by the former primary's rejoin.
func TestTruncatedCommits(t *testing.T) {
	t.Parallel()
	truncate := func(t *testing.T) (a, b *host) {
		t.Helper()
		a, b = newPair(t)
		awaitSameRows(t, a, b)
		check(t, b.Stop(timeoutContext(t, eventTimeout)))
		copyDir(t, b.cfg.DataDir, b.cfg.DataDir+".lagging")
		b.becomeMirror(a)
		// The mirror gets the commit, and InnoDB has only prepared it, as if the flush had not happened yet.
		b.mustExec("stop slave", "set global rpl_semi_sync_slave_enabled = off", "start slave")
		client, done := a.openClient(""), make(chan error, 1)
		go func() { done <- client.Exec(t.Context(), "insert into shop.t values (1, 'on both hosts')") }()
		eventually(t, "the mirror has the row", func() error { return atLeast(0, len(b.missingRows([]int64{1}))) })
		a.crash()
		if err := <-done; err == nil {
			t.Fatal("the commit was acknowledged before the crash")
		}
		b.becomePrimary(a)
		b.mustRelease()
		f := &rejoin{Engine: a.Engine, peer: b.asPeer()}
		for range 2 { // The second attempt finds the binlog truncated.
			check(t, f.queryPrimary(t.Context()))
			_, err := f.startReadOnly(timeoutContext(t, eventTimeout), nil)
			check(t, err)
			if len(a.missingRows([]int64{1})) == 0 {
				t.Fatal("the commit was not rolled back")
			}
			a.crash()
		}
		return a, b
	}
	t.Run("the new primary is lost", func(t *testing.T) {
		t.Parallel()
		a, b := truncate(t)
		b.crash()
		check(t, os.Remove(a.inst.Path(instance.MetaFile)))
		a.becomePrimary(b)
		a.awaitWarning("diverged_data_kept", "1 in shop.t")
	})
	for name, rejoinWith := range map[string]func(context.Context, *host, engine.Peer) error{
		"catches up": func(ctx context.Context, h *host, p engine.Peer) error { return h.Follow(ctx, p, nil) },
		"is cloned":  func(ctx context.Context, h *host, p engine.Peer) error { return h.Reclone(ctx, p, nil) },
		"was promoted, but could not save it": func(ctx context.Context, h *host, p engine.Peer) error {
			return errors.Join(h.inst.UpdateMeta(func(n *instance.Meta) { n.Behind = false }), h.Follow(ctx, p, nil))
		},
	} {
		t.Run("a lagging copy takes over, and the host "+name, func(t *testing.T) {
			t.Parallel()
			a, b := truncate(t)
			b.crash()
			check(t, b.Close())
			copyDir(t, b.cfg.DataDir+".lagging", b.cfg.DataDir)
			b.openEngine()
			check(t, b.inst.RemoveStamps())
			b.becomePrimary(a)
			b.mustRelease()
			defer b.startPolling()()
			var reported []engine.Divergence
			peer := b.asPeer()
			peer.Mirror, peer.LossAccepted = a.asPeer().Mirror, true
			peer.OnDiverged = func(d engine.Divergence) { reported = append(reported, d) }
			check(t, rejoinWith(timeoutContext(t, eventTimeout), a, peer))
			if len(reported) != 1 || reported[0].Commits != 1 || reported[0].Unacknowledged {
				t.Errorf("reported %+v", reported)
			}
			a.awaitSaved("1 in shop.t", engine.SeverityCritical)
		})
	}
	t.Run("the host catches up", func(t *testing.T) {
		t.Parallel()
		a, b := truncate(t)
		a.becomeMirror(b)
		awaitSameRows(t, b, a)
		if filesys.Exists(a.inst.Path(truncatedFile)) {
			t.Error("the copy is still there")
		}
		if notice, err := a.savedDirsNotice(); err != nil || notice != "" {
			t.Errorf("warned %q: %v", notice, err)
		}
	})
}

// TestNoTruncationWithoutCopy: a former primary that cannot write the copy keeps its binlog, and says why.
func TestNoTruncationWithoutCopy(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'acknowledged')")
	a.crash()
	b.becomePrimary(a)
	b.mustRelease()
	obstacle := a.inst.Path(truncatedFile + ".partial")
	check(t, os.Mkdir(obstacle, 0o700))
	check(t, unix.Mount("tmpfs", obstacle, "tmpfs", 0, "size=4k")) // Not even root can remove a mount point.
	unmount := sync.OnceFunc(func() { check(t, unix.Unmount(obstacle, 0)) })
	defer unmount()
	a.mustAskOperator(b, supervisor.ErrRepairBlocked, "copy the end of the binlog")
	if a.lastRun().Alive() || a.inst.ReadMeta().Behind {
		t.Error("the rollback has begun")
	}
	if unmount(); a.mustRepair(b) {
		t.Error("cloned")
	}
}
