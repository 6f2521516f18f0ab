//go:build linux

package mariadb

import (
	"bytes"
	"errors"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// TestDamagedFiles checks that a former primary or a mirror whose files are corrupt is cloned, and that a server that
// fails to start for another reason is not.
func TestDamagedFiles(t *testing.T) {
	t.Parallel()
	a, b := newPair(t)
	a.mustExec("insert into shop.t values (1, 'before')")
	a.crash()
	b.becomePrimary(a)
	check(t, b.ReleaseCommits(timeoutContext(t, eventTimeout)))
	for _, name := range []string{"mysql/db.frm", "mysql/db.MAI", "ibdata1", "ib_logfile0", "aria_log_control"} {
		info, err := os.Stat(a.inst.Path(name))
		check(t, err)
		check(t, os.WriteFile(a.inst.Path(name), bytes.Repeat([]byte{0x55}, int(info.Size())), 0o600))
		if steps := a.becomeMirror(b); !strings.Contains(steps, "clone") {
			t.Fatalf("%s: rejoined by %q", name, steps)
		}
		awaitSameRows(t, a, b)
		check(t, a.Stop(timeoutContext(t, eventTimeout))) // Crash recovery would repair some of the files.
	}

	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", a.cfg.Listen)
	check(t, err)
	defer listener.Close()
	cloned := false
	err = a.Follow(timeoutContext(t, eventTimeout), b.asPeer(), func(p engine.Progress) {
		cloned = cloned || p.Step == "clone"
	})
	if err == nil || errors.Is(err, errDamaged) || cloned {
		t.Errorf("with the port in use: cloned %t, error %v", cloned, err)
	}
}
