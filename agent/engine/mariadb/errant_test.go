//go:build linux

package mariadb

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
)

// TestErrantStatements checks how the statements that a real server has logged on a mirror are judged.
func TestErrantStatements(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'paid')")
	awaitSameRows(t, a, b)
	b.mustExec("stop slave")
	long := "/* " + strings.Repeat("x", 5000) + " */ "
	for _, c := range []struct {
		statements []string
		harmless   bool
	}{
		{[]string{"/* editor */ analyze table shop.t", "optimize table shop.t", "flush privileges"}, true},
		{[]string{long + "analyze table shop.t"}, true},
		{[]string{"set global log_bin_compress = on", long + "analyze table shop.t"}, true},
		{[]string{"set global binlog_checksum = none", "analyze table shop.t"}, true},
		{[]string{"set binlog_format = statement, tx_isolation = serializable", "analyze delete from shop.t"}, false},
		{[]string{"/* editor */ truncate table shop.t"}, false},
		{[]string{long + "truncate table shop.t"}, false},
		{[]string{"/*!40000 truncate table shop.t */"}, false},
		{[]string{"set statement lock_wait_timeout = 5 for truncate table shop.t"}, false},
		{[]string{"insert into shop.t values (2, 'local')"}, false},
	} {
		ctx := timeoutContext(t, eventTimeout)
		b.mustExec(c.statements...)
		err := b.discardErrant(ctx, binlog.Relay{})
		if c.harmless && err != nil || !c.harmless && !errors.Is(err, errWritten) {
			t.Errorf("%s: %v", binlog.ShortenStatement(strings.Join(c.statements, "; ")), err)
		}
		check(t, b.resetBinlog(ctx))
	}
}

// TestInterruptedReset: a mirror crashes between the reset of its binlog and the statement that restores the GTIDs of
// its earlier branches. It resumes, and after a failover the former primary finds that nothing was lost.
func TestInterruptedReset(t *testing.T) {
	t.Parallel()
	b, a := newPair(t)
	failOver := func(from, to *host) {
		awaitSameRows(t, from, to)
		from.crash()
		to.serveAlone(from)
		to.mustExec("insert into shop.t select count(*), 'new branch' from shop.t")
		if steps := from.becomeMirror(to); strings.Contains(steps, "clone") {
			t.Errorf("%s has rejoined by %q", from.name, steps)
		}
		awaitSameRows(t, from, to)
	}
	failOver(b, a)

	b.mustExec("stop slave")
	check(t, b.deleteBinlog(timeoutContext(t, eventTimeout)))
	b.crash()
	a.mustExec("insert into shop.t select count(*), 'meanwhile' from shop.t")
	if steps := b.becomeMirror(a); strings.Contains(steps, "clone") {
		t.Errorf("the mirror has resumed by %q", steps)
	}

	failOver(a, b)
	if saved, err := a.listSavedDirs(); err != nil || len(saved) > 0 {
		t.Errorf("the former primary has saved %+v: %v", saved, err)
	}
}

// TestResetWaitsForReaders checks the answers of MariaDB 12.3, which refuses a reset while a dump thread lingers.
func TestResetWaitsForReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inUse, denied := &mysql.MySQLError{Number: 4243}, &mysql.MySQLError{Number: 1227}
		for _, c := range []struct {
			answer, want error
			lasts        time.Duration
		}{{inUse, nil, time.Second}, {inUse, inUse, time.Hour}, {denied, denied, time.Second}} {
			began := time.Now()
			err := retryWhileInUse(t.Context(), func() error {
				if time.Since(began) < c.lasts {
					return c.answer
				}
				return nil
			})
			if !errors.Is(err, c.want) {
				t.Errorf("%v for %v: got %v, want %v", c.answer, c.lasts, err, c.want)
			}
		}
	})
}
