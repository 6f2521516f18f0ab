//go:build linux

package demo

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/agent/engine"
)

// Data of another database is never touched, whatever the call.
func TestForeignDatabase(t *testing.T) {
	a, b := newPrimary(t), newPrimary(t)
	before := b.observeState()
	peer := a.asPeer()
	if err := b.Follow(b.ctx(), peer, nil); !errors.Is(err, engine.ErrForeign) {
		t.Errorf("follow without a system ID: %v", err)
	}
	peer.SystemID = a.observeState().SystemID
	if err := b.Follow(b.ctx(), peer, nil); !errors.Is(err, engine.ErrForeign) {
		t.Errorf("follow: %v", err)
	}
	if err := b.Promote(b.ctx(), peer); !errors.Is(err, engine.ErrForeign) {
		t.Errorf("promote: %v", err)
	}
	if after := b.observeState(); after.SystemID != before.SystemID || after.Position != before.Position {
		t.Errorf("%+v became %+v", before, after)
	}
	empty := newHost(t)
	peer.SystemID = before.SystemID
	if err := empty.Follow(empty.ctx(), peer, nil); !errors.Is(err, engine.ErrForeign) {
		t.Errorf("follow an unexpected database: %v", err)
	}
}

// A directory with unrelated files is left untouched: no process starts and no file is created there.
func TestForeignDirectory(t *testing.T) {
	a := newPrimary(t)
	for name, content := range map[string]string{"thesis.txt": "years of work", "changes.log": "something else\n"} {
		h := newHost(t)
		h.must(os.WriteFile(filepath.Join(h.cfg.DataDir, name), []byte(content), 0o600))
		for what, err := range map[string]error{
			"follow": h.Follow(h.ctx(), a.asPeer(), nil), "promote": h.Promote(h.ctx(), a.asPeer()),
		} {
			if !errors.Is(err, engine.ErrForeign) {
				t.Errorf("%s: %s: %v", name, what, err)
			}
		}
		if s := h.observeState(); s.Data != engine.DataUnknown || s.Promotable || s.NotPromotable == "" {
			t.Errorf("%s: state: %+v", name, s)
		}
		if entries, err := os.ReadDir(h.cfg.DataDir); err != nil || len(entries) != 1 {
			t.Errorf("%s: files: %v, %v", name, entries, err)
		}
	}
}

// An incomplete copy cannot be promoted, even after a crash; the copy is restarted later.
func TestInterruptedClone(t *testing.T) {
	a, b := newPrimary(t), newHost(t)
	a.must(a.ReleaseCommits(a.ctx()))
	c := dialClient(t, a)
	for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h"} {
		if answer, err := c.sendRequest("SET " + key + " " + strings.Repeat("v", 50<<10)); answer != "OK" {
			t.Fatal(answer, err)
		}
	}
	peer := a.asPeer()
	peer.Address = stallingProxy(t, a.Address(), 200<<10)
	result, cloning := make(chan error, 1), make(chan engine.Progress, 1)
	go func() {
		result <- b.Follow(b.ctx(), peer, func(p engine.Progress) {
			if p.Step == "clone" && p.Done > 0 {
				select {
				case cloning <- p:
				default:
				}
			}
		})
	}()
	if p := <-cloning; p.Total != int64(a.observeState().Position.Offset) || p.Done >= p.Total {
		t.Errorf("reported: %+v", p)
	}
	if s := b.observeState(); s.Data != engine.DataIncomplete || s.Promotable || s.Step == "" {
		t.Errorf("half a copy: %+v", s)
	}
	b.must(b.Fence(b.ctx()))
	if err := <-result; !errors.Is(err, engine.ErrFenced) {
		t.Errorf("follow: %v", err)
	}
	if err := b.Promote(b.ctx(), a.asPeer()); !errors.Is(err, engine.ErrNoData) {
		t.Errorf("promote half a copy: %v", err)
	}
	if s := b.observeState(); s.Data != engine.DataIncomplete || s.Promotable {
		t.Errorf("half a copy, stopped: %+v", s)
	}
	b.mustFollow(a)
	if s := b.observeState(); s.Data != engine.DataPresent || !s.Promotable || s.Position != a.observeState().Position {
		t.Errorf("whole copy: %+v", s)
	}
}

// stallingProxy returns the address of a proxy that stops forwarding responses after a number of bytes, without
// closing the connection.
func stallingProxy(t *testing.T, to string, bytes int64) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		from, err := l.Accept()
		if err != nil {
			return
		}
		defer from.Close()
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer server.Close()
		go func() { _, _ = io.CopyN(from, server, bytes) }()
		_, _ = io.Copy(server, from) // ends when the mirror hangs up
	}()
	return l.Addr().String()
}

// A partial line left by a crash is truncated, and the log continues from there.
func TestTornLine(t *testing.T) {
	h := newPrimary(t)
	h.must(h.ReleaseCommits(h.ctx()))
	h.must(dialClient(t, h).setKey("a"))
	h.must(h.Stop(h.ctx()))
	file, err := os.OpenFile(filepath.Join(h.cfg.DataDir, "changes.log"), os.O_APPEND|os.O_WRONLY, 0)
	h.must(err)
	_, err = file.WriteString("set torn nev")
	h.must(errors.Join(err, file.Close()))
	for range 2 {
		h.mustPromote()
		c := dialClient(t, h)
		if answer, _ := c.sendRequest("GET torn"); answer != "NONE" {
			t.Errorf("torn: %q", answer)
		}
		if answer, _ := c.sendRequest("GET a"); answer != "VALUE 1" {
			t.Errorf("a: %q", answer)
		}
		h.must(h.Stop(h.ctx()))
	}
}

// A diverged copy is replaced only with allow_clone, and is saved.
func TestDivergedCopy(t *testing.T) {
	a, b := newPair(t)
	b.must(b.Stop(b.ctx()))
	c, before, waits := dialClient(t, a), a.observeState().Position, make(chan error, 1)
	go func() { waits <- c.setKey("lost") }()
	a.waitUntil("the commit is on the primary's disk", func(s engine.State) bool { return s.Position != before })
	a.must(a.Fence(a.ctx()))
	if err := <-waits; err == nil {
		t.Error("a commit was acknowledged without the mirror")
	}
	b.mustPromote()
	a.must(a.Close())
	a.cfg.Rejoin.AllowClone = false
	a.openEngine()
	if err := a.Follow(a.ctx(), b.asPeer(), nil); !errors.Is(err, engine.ErrNeedsClone) {
		t.Fatalf("follow without allow_clone: %v", err)
	}
	a.must(a.Stop(a.ctx()))
	a.must(a.Close())
	a.cfg.Rejoin.AllowClone = true
	a.openEngine()
	a.mustFollow(b)
	if s := a.observeState(); s.Position != b.observeState().Position || !s.Following {
		t.Errorf("after the copy: %+v", s)
	}
	kept, err := filepath.Glob(filepath.Join(a.cfg.DataDir, "aside-*.log"))
	if err != nil || len(kept) != 1 {
		t.Fatalf("kept: %v %v", kept, err)
	}
	if text, err := os.ReadFile(kept[0]); err != nil || !strings.HasSuffix(string(text), "set lost 1\n") {
		t.Errorf("kept: %q %v", text, err)
	}
}
