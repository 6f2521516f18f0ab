package lab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

// TestCopyAndBreakGlass runs real programs through what the protocol cannot tell from messages alone: a copy of a host,
// and the loss of the witness together with a host.
func TestCopyAndBreakGlass(t *testing.T) {
	need.E2E(t)
	t.Setenv("COLUMNS", "0") // no line wrapping, so that sentences match
	l, ctx := startLab(t, Spec{Options: Options{Engine: "demo"}}), t.Context()
	f, primary, mirror, clients := l.Fleet, l.Pair.Hosts[0], l.Pair.Hosts[1], startWriters(t, l)
	t.Run("copy of the primary", func(t *testing.T) { copyStaysFenced(ctx, t, f, primary, true) })
	t.Run("copy from before the pair", func(t *testing.T) { copyStaysFenced(ctx, t, f, mirror, false) })
	t.Run("break glass on the mirror", func(t *testing.T) { mirrorServesAlone(ctx, t, f, primary, mirror) })
	must(t, clients.Check(ctx).Err())
}

func copyStaysFenced(ctx context.Context, t *testing.T, f *Fleet, original *Host, paired bool) {
	t.Helper()
	c, err := original.Clone(ctx, "copy-of-"+original.Name)
	must(t, err)
	defer c.Kill()
	if !paired {
		must(t, os.Remove(c.stateDir()+"/db.epoch"))
	}
	must(t, c.Start())
	sentence := original.Name + ": the one at 127.0.0.1 was first; the copy at 127.0.0.1 is fenced"
	for _, command := range [][]string{{"events"}, {"pair", "show", PairName}} {
		var out string
		if !testenv.Eventually(ctx, time.Minute, func() bool {
			if c.Probe("/primary") {
				t.Fatal("the copy serves")
			}
			out, _ = f.Ctl(ctx, command...)
			return strings.Contains(out, sentence)
		}) {
			t.Errorf("%v does not name both addresses:\n%s", command, out)
		}
	}
	if !strings.Contains(c.Logs(100), "this one is a copy") {
		t.Errorf("the copy does not say why it is fenced:\n%s", c.Logs(100))
	}
	if !state.In(filepath.Join(c.dir, "state"), "").IsCopyOf(original.Name) {
		t.Error("the copy would lose its fenced state")
	}
	if p, err := f.Get(ctx, PairName); err != nil || p.GetEpoch() != 1 || !p.GetFailoverReady() {
		t.Errorf("the original was disturbed: %v, %v", p, err)
	}
}

func mirrorServesAlone(ctx context.Context, t *testing.T, f *Fleet, lost, survivor *Host) {
	t.Helper()
	breakGlass := func(typed string) (string, bool) {
		cmd := exec.CommandContext(ctx, filepath.Join(f.bin, "witness-agent"), "break-glass", "--config", survivor.config)
		cmd.Stdin = strings.NewReader(typed + "\n")
		out, err := cmd.CombinedOutput()
		return string(out), err == nil
	}
	if out, ok := breakGlass(lost.Name); ok || !strings.Contains(out, "the witness answers") {
		t.Fatalf("not refused while the witness runs: %s", out)
	}
	for _, n := range f.Nodes {
		n.Kill()
	}
	lost.Kill()
	var out string
	if !testenv.Eventually(ctx, time.Minute, func() bool { out, _ = breakGlass("yes"); return strings.Contains(out, "the partner is "+lost.Name) }) {
		t.Fatalf("a wrong name is not refused as such: %s", out)
	}
	for range 2 { // it may be repeated
		if out, ok := breakGlass(lost.Name); !ok || !survivor.Probe("/primary") {
			t.Fatalf("the survivor does not serve: %s", out)
		}
	}
	survivor.Kill()
	must(t, survivor.Start())
	if !testenv.Eventually(ctx, time.Minute, func() bool { return survivor.Probe("/primary") }) {
		t.Fatalf("the survivor does not serve after a restart:\n%s", survivor.Logs(30))
	}
	for _, n := range f.Nodes {
		must(t, n.Start())
	}
	if !testenv.Eventually(ctx, time.Minute, func() bool { out, _ = f.Ctl(ctx, "events"); return strings.Contains(out, "BREAK_GLASS") }) {
		t.Fatalf("the witness was not notified:\n%s", out)
	}
	must(t, lost.Start())
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil || !survivor.Probe("/primary") {
		t.Errorf("the pair is not armed with the survivor as primary: %v", err)
	}
}
