//go:build linux

package backups

import (
	"testing"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/need"
)

func TestReclone(t *testing.T) {
	need.Time(t)
	testReclone(t, "demo")
}

func testReclone(t *testing.T, engine string) {
	l := lab.StartGuide(t, engine, lab.Spec{})
	primary, mirror := l.Pair.Hosts[0], l.Pair.Hosts[1]
	l.StartWriters()
	l.AwaitWrites(primary)
	reclone(l, mirror)
	l.AwaitArmed()
	l.AwaitWrites(primary)
	l.Verify()
	l.AwaitReport("saved_data", false)
}

func reclone(l *lab.GuideLab, h *lab.Host) {
	before, err := h.CopyID()
	l.Check(err)
	l.Log(l.Ctl("pair reclone sales " + h.Name))
	if after, err := h.CopyID(); err != nil || after == before {
		l.Fatalf("%s has no new copy: %v", h.Name, err)
	}
}
