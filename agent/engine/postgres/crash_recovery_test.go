//go:build linux

package postgres

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine/postgres/internal/fsutil"
	"github.com/witnessd/witnessd/agent/engine/postgres/internal/pgconf"
)

// diesEarly hands over from a to b, which loses the pages of a table that its log names, and is killed before its first
// checkpoint. The table is dropped, or its pages are missing for no reason.
func diesEarly(t *testing.T, a, b *host, dropped bool) {
	t.Helper()
	a.mustExec("create table gone as select n, 1 as same from generate_series(1, 5000) n")
	a.mustExec("create index on gone using hash (same)")
	a.mustExec("insert into t values (1)")
	a.mustExec("checkpoint")
	b.hasRows("1")
	b.mustExec("checkpoint")
	// The vacuum of a hash index names the first page of a chain without an image of it.
	a.mustExec("delete from gone where n > 4500")
	a.mustExec("vacuum gone")
	// PostgreSQL begins a checkpoint at the promotion, and rests after each page that it writes.
	a.mustExec("create table much as select n, repeat('x', 500) from generate_series(1, 5000) n")
	a.mustExec("insert into t values (2)")
	b.hasRows("2")
	_, err := a.HandOver(within(t, ample), b.peer())
	check(t, err)
	b.serve(a)
	if steps := a.follows(b); steps != "attach catch-up" {
		t.Fatalf("the other host came back by %q", steps)
	}
	index := b.inst.Path(b.queryValue("select pg_relation_filepath('gone_same_idx')"))
	if dropped {
		b.mustExec("drop table gone")
	}
	b.crashServer()
	if !dropped {
		check(t, os.Truncate(index, 0))
	}
	c, err := b.inst.ReadControl(within(t, ample), b.Engine.cfg.DataDir)
	check(t, err)
	if unsettledBy(c) == (unsettled{}) {
		t.Fatalf("killed after its first checkpoint: %+v", c)
	}
}

// TestUnsettled: a primary that was killed before its first checkpoint, after a table was dropped, comes back without a
// clone: as a mirror, and as the primary where it is the only host that is left.
func TestUnsettled(t *testing.T) {
	t.Parallel()
	for _, as := range []string{"mirror", "primary"} {
		t.Run(as, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			diesEarly(t, a, b, true)
			if as == "primary" {
				b.serve(a)
				b.hasRows("2")
				return
			}
			a.serve(b)
			check(t, a.ReleaseCommits(within(t, ample)))
			a.mustExec("insert into t values (3)")
			if steps := b.rejoin(a); !strings.HasSuffix(steps, "rewind catch-up") {
				t.Errorf("came back by %q", steps)
			}
			b.hasRows("3")
			if kept := b.savedDirs(); len(kept) != 0 {
				t.Errorf("kept %v, though all is at the other host", kept)
			}
		})
	}
}

// TestSpoiled: a copy that ends for a reason in its data, at each start, is replaced by a clone and kept.
func TestSpoiled(t *testing.T) {
	t.Parallel()
	for _, is := range []string{"damaged", "not known as a primary"} {
		t.Run(is, func(t *testing.T) {
			t.Parallel()
			a, b := newPair(t)
			diesEarly(t, a, b, is != "damaged")
			a.serve(b)
			check(t, a.ReleaseCommits(within(t, ample)))
			if is != "damaged" {
				// The next agent sees a copy, of which nothing tells that it was a primary.
				r, err := b.startStandby(within(t, ample), pgconf.RunSettings{})
				check(t, err)
				<-r.Gone
				check(t, b.Engine.Close())
				b.openEngine()
			}
			refused := func(what string) {
				t.Helper()
				err := b.Follow(within(t, ample), a.peer(), nil)
				if err == nil || !strings.Contains(err.Error(), "references to invalid pages") {
					t.Errorf("%s: %v", what, err)
				}
			}
			for range maxDataFaults {
				refused("a start that fails")
			}
			b.Engine.cfg.Rejoin.AllowClone = false
			refused("where no clone is allowed")
			b.Engine.cfg.Rejoin.AllowClone = true
			if steps := b.rejoin(a); steps != "clone keep-aside catch-up" {
				t.Errorf("came back by %q", steps)
			}
			if kept := b.savedDirs(); len(kept) != 1 || !fsutil.Exists(filepath.Join(kept[0], "PG_VERSION")) {
				t.Errorf("kept %v", kept)
			}
		})
	}
}
