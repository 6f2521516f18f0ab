package fleet

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/state"
)

// TestCopyAndBreakGlass runs real programs through what the protocol cannot tell from messages alone: a copy of a host,
// and the loss of the witness together with a host.
func TestCopyAndBreakGlass(t *testing.T) {
	t.Setenv("COLUMNS", "0") // no line wrapping, so that sentences match
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	f, err := Start(ctx, Options{Engine: "demo", Pairs: []string{"p"}})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	primary, mirror, err := f.Pairs[0].Primary()
	if err != nil {
		t.Fatal(err)
	}
	t.Run("copy of the primary", func(t *testing.T) { copyStaysFenced(ctx, t, f, primary, "agent-id", "db.epoch") })
	t.Run("copy from before the pair", func(t *testing.T) { copyStaysFenced(ctx, t, f, mirror, "agent-id") })
	t.Run("break glass on the mirror", func(t *testing.T) { mirrorServesAlone(ctx, t, f, primary, mirror) })
}

func copyStaysFenced(ctx context.Context, t *testing.T, f *Fleet, original *Host, files ...string) {
	t.Helper()
	c, err := f.NewHost("copy-of-" + original.Name)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Kill()
	for _, err := range []error{
		c.Configure(original.Name), c.Initialize(ctx), os.MkdirAll(filepath.Join(c.dir, "state"), 0o700),
		copyState(original, c, files), c.Start(),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	sentence := original.Name + ": the one at 127.0.0.1 was first; the copy at 127.0.0.1 is fenced"
	for _, command := range [][]string{{"events"}, {"pair", "show", "p"}} {
		var out string
		if !eventually(func() bool {
			if c.Probe("/primary") {
				t.Fatal("the copy serves")
			}
			out, _ = runCtl(ctx, f, command...)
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
	if p, err := f.Get(ctx, "p"); err != nil || p.GetEpoch() != 1 || !p.GetFailoverReady() {
		t.Errorf("the original was disturbed: %v, %v", p, err)
	}
}

func copyState(from, to *Host, files []string) error {
	for _, name := range files {
		content, err := os.ReadFile(filepath.Join(from.dir, "state", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(to.dir, "state", name), content, 0o600)
		}
		if err != nil {
			return err
		}
	}
	return nil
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
	if !eventually(func() bool { out, _ = breakGlass("yes"); return strings.Contains(out, "the partner is "+lost.Name) }) {
		t.Fatalf("a wrong name is not refused as such: %s", out)
	}
	for range 2 { // it may be repeated
		if out, ok := breakGlass(lost.Name); !ok || !survivor.Probe("/primary") {
			t.Fatalf("the survivor does not serve: %s", out)
		}
	}
	survivor.Kill()
	if err := survivor.Start(); err != nil {
		t.Fatal(err)
	}
	if !eventually(func() bool { return survivor.Probe("/primary") }) {
		t.Fatalf("the survivor does not serve after a restart:\n%s", survivor.Logs(30))
	}
	for _, n := range f.Nodes {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	if !eventually(func() bool { out, _ = runCtl(ctx, f, "events"); return strings.Contains(out, "BREAK_GLASS") }) {
		t.Fatalf("the witness was not notified:\n%s", out)
	}
	if err := lost.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil || !survivor.Probe("/primary") {
		t.Errorf("the pair is not armed with the survivor as primary: %v", err)
	}
}
