//go:build linux

package postgres

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/test/postgrestest"
)

// archivedPair returns a pair whose hosts restore from one archive.
func archivedPair(t *testing.T) (a, b *host, archive string) {
	t.Helper()
	a, b = newPair(t, func(c *Config) {
		archive = filepath.Join(filepath.Dir(filepath.Dir(c.DataDir)), "archive")
		check(t, postgrestest.OwnDir(archive, postgrestest.OSUser()))
		c.Settings = map[string]string{"restore_command": "cp " + archive + "/%f %p"}
	})
	return a, b, archive
}

// TestTakenTimeline checks that a promotion does not reuse a timeline ID that another server left in the archive.
func TestTakenTimeline(t *testing.T) {
	startLongTest(t)
	a, b, archive := archivedPair(t)
	// The pair's first promotion has made timeline 2.
	check(t, os.WriteFile(archive+"/00000003.history", []byte("1\t0/100\tno recovery target specified\n"), 0o644))
	b.awaitArchiveScan()
	a.crashServer()
	b.becomePrimary(a)
	if got := b.observeState().Position.Timeline; got != 4 {
		t.Errorf("the new primary is on timeline %d", got)
	}
	a.becomeMirror(b)
}

// TestTakenTimelineCut checks that a standby can start after an interrupted promotion, although PostgreSQL
// refuses to recover towards a foreign timeline.
func TestTakenTimelineCut(t *testing.T) {
	startLongTest(t)
	a, b, archive := archivedPair(t)
	check(t, os.WriteFile(archive+"/00000003.history", []byte("1\t0/100\tno recovery target specified\n"), 0o644))
	b.awaitArchiveScan()
	a.crashServer()
	check(t, b.runExclusive(timeoutContext(t, eventTimeout), "promote", func(ctx context.Context) error {
		return b.archived.Reserve(ctx, func() (uint64, error) { return 2, nil }, 0)
	}))
	if !filesys.Exists(b.inst.Path("pg_wal/00000003.history")) {
		t.Fatal("the promotion did not start")
	}
	b.crashServer()
	b.becomePrimary(a)
}

// awaitArchiveScan waits until a mirror has scanned the archive for timelines.
func (h *host) awaitArchiveScan() {
	h.t.Helper()
	eventually(h.t, "the mirror has scanned the archive", func() error {
		if r := mustRun(h.t, h); h.archived.Scan(h.t.Context(), r, h.warningConn.Bind(r)) == 0 {
			return errors.New("not yet")
		}
		return nil
	})
}
