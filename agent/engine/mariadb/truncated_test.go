//go:build linux

package mariadb

import (
	"os"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/mariadb/internal/instance"
)

// TestTruncatedCommits checks that a commit which both hosts had is not erased by the former primary's rejoin.
func TestTruncatedCommits(t *testing.T) {
	t.Parallel()
	truncate := func(t *testing.T) (a, b *host) {
		t.Helper()
		a, b = newPair(t)
		awaitSameRows(t, a, b)
		// The mirror gets the commit, and InnoDB has only prepared it, as if the flush had not happened yet.
		b.mustExec("stop slave", "set global rpl_semi_sync_slave_enabled = off", "start slave")
		client, done := a.openClient(""), make(chan error, 1)
		go func() { done <- client.Exec(t.Context(), "insert into shop.t values (1, 'on both hosts')") }()
		eventually(t, "the mirror has the row", func() error { return atLeast(0, len(b.missingRows([]int64{1}))) })
		a.crash()
		<-done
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
	t.Run("the host catches up", func(t *testing.T) {
		t.Parallel()
		a, b := truncate(t)
		a.becomeMirror(b)
		awaitSameRows(t, b, a)
		if fsutil.Exists(a.inst.Path(truncatedFile)) {
			t.Error("the copy is still there")
		}
	})
}
