//go:build linux

package datadir

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// TestClones: failed clones back off progressively, and a successful one resets the backoff.
func TestClones(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for count, want := range []time.Duration{0, 0, time.Hour, 2 * time.Hour} {
		n := cloneHistory{Count: count, Began: at, Ended: at.Add(time.Hour)}
		if got := n.nextAllowed().Sub(n.Ended); got != want {
			t.Errorf("after %d clones: %v", count, got)
		}
	}
	c := newClones(t)
	may := func(why string) {
		t.Helper()
		if err := c.May(why); err != nil {
			t.Error(err)
		}
	}
	c.writeHistory(cloneHistory{Primary: "a", Count: 2, Began: clock.Now().Add(-2 * time.Hour), Ended: clock.Now(),
		Trouble: "x"})
	if err := c.May("why"); !errors.Is(err, engine.ErrNeedsClone) {
		t.Errorf("a third clone: %v", err)
	}
	c.Primary = "b"
	may("another primary")
	ahead := clock.Now().AddDate(10, 0, 0)
	c.writeHistory(cloneHistory{Primary: "b", Count: 2, Began: ahead.Add(-time.Hour), Ended: ahead})
	may("the clock was wrong")
	c.Forget()
	c.Primary = "a"
	may("a mirror since")

	check(t, os.MkdirAll(filepath.Join(c.Dir, "base"), 0o700))
	c.Begin("first")(nil)
	may("the first clone never took the data directory's place")
	c.Installed()
	if err := c.May("why"); !errors.Is(err, engine.ErrNeedsClone) {
		t.Errorf("a fresh clone may be cloned again: %v", err)
	}
	check(t, os.Remove(filepath.Join(c.Dir, "base")))
	may("an operator has emptied the directory")
	check(t, os.Mkdir(filepath.Join(c.Dir, "base"), 0o700))
	c.writeHistory(cloneHistory{Primary: "a", Count: 1, Installed: clock.Now().Add(-FreshPeriod)})
	may("no longer fresh")
}

func newClones(t *testing.T) Clones {
	return Clones{
		Place:   Place{Dir: filepath.Join(t.TempDir(), "data"), User: dbuser.User{UID: os.Getuid(), GID: os.Getgid()}},
		Primary: "a", Log: slog.New(slog.DiscardHandler),
	}
}

func TestOneClonePerIncident(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClones(t)
		expect := func(want bool, when string) {
			t.Helper()
			if c.MayRepair() != want {
				t.Errorf("%s: MayRepair is %v", when, !want)
			}
		}
		c.Begin("empty")(nil)
		expect(true, "the clone was not installed")
		c.Installed()
		time.Sleep(2 * FreshPeriod)
		expect(false, "the clone has never worked")
		c.Forget()
		expect(true, "the first clone has worked")

		c.IsRepair = true
		c.Begin("damaged")(nil)
		c.recordRepair()
		expect(false, "the agent has died during the swap")
		c.Installed()
		c.Forget()
		expect(false, "the copy fails again soon after a repair")
		check(t, c.May("diverged"))
		time.Sleep(FreshPeriod)
		expect(true, "the repair has lasted")
	})
}

func TestFailingCopyAsksOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cause := newClones(t), errors.New("cause")
		for n, delay := range []time.Duration{0, 0, 2 * time.Second, 4 * time.Second} {
			c.Begin("empty")(cause)
			err := c.describeFailure(cause)
			if !errors.Is(err, cause) || errors.Is(err, engine.ErrNeedsClone) != (delay > 0) {
				t.Errorf("copy %d: %v", n+1, err)
			}
			if got := time.Until(c.readHistory().nextAllowed()); got != delay {
				t.Errorf("copy %d: the next begins after %v", n+1, got)
			}
		}
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestResolveLinkDuringSwap(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	if err = errors.Join(err, os.Mkdir(root+"/data"+ClonedSuffix, 0o700), os.Symlink("data/", root+"/swapping"),
		os.Symlink("missing", root+"/unmounted")); err != nil {
		t.Fatal(err)
	}
	for link, want := range map[string]string{"/swapping": "/data", "/unmounted": "/unmounted"} {
		if got, err := Resolve(root + link); err != nil || got != root+want {
			t.Errorf("%s: got %s, %v; want %s", link, got, err, want)
		}
	}
}

// TestBackoffNamesCause: a clone can fail after its copy, and only that error may say what to do.
func TestBackoffNamesCause(t *testing.T) {
	c, succeed := newClones(t), func(context.Context) error { return nil }
	source := Source{
		Remove: os.RemoveAll, Reserve: succeed, Stop: succeed,
		Copy:    func(context.Context, string) error { return nil },
		Prepare: func(context.Context, string) error { return errors.New("the binlog is corrupt") },
	}
	var err error
	for range maxQuietFailures + 3 {
		err = c.Replace(t.Context(), "it does not replicate", source)
	}
	if !errors.Is(err, engine.ErrNeedsClone) || !strings.Contains(err.Error(), "the binlog is corrupt") {
		t.Errorf("after several failed clones: %v", err)
	}
}
