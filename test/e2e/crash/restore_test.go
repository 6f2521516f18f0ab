package crash

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/witnessd/ledger"
)

// checkRestore replaces all nodes from a backup taken under load, following docs/on-call/restore-witness.md. Every node
// must then have the backup's pairs. A corrupt backup must be rejected and leave no files.
func (w *witness) checkRestore(ctx context.Context, t *testing.T, backup []byte) {
	then := ledger.New()
	if _, err := raftstore.Restore(raftstore.Restoration{
		Dir: t.TempDir(), Self: raftstore.Server{ID: "x", Address: "x:1"}, Backup: bytes.NewReader(backup), Machine: then,
	}); err != nil {
		t.Fatal(err)
	}
	if len(then.Pairs()) == 0 {
		t.Error("the backup holds no pair")
	}
	for _, n := range w.Nodes {
		n.Kill()
	}
	w.resetNodes(t)
	w.refuseDamaged(ctx, t, backup)
	path := filepath.Join(w.Dir(), "backup")
	if err := os.WriteFile(path, backup, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := w.restore(ctx, w.Nodes[0], path); err != nil || !strings.Contains(out, "generation ") {
		t.Fatalf("%v: %s", err, out)
	}
	w.joinNodes(ctx, t)
	for i, c := range w.clients {
		if err := c.checkRestored(ctx, then); err != nil {
			t.Errorf("node %s: %v", w.Nodes[i].ID, err)
		}
	}
}

// resetNodes gives the nodes new directories and the configuration of a new witness.
func (w *witness) resetNodes(t *testing.T) {
	t.Helper()
	for _, n := range w.Nodes {
		tls, err := w.TLS(identity.Node, n.ID+"-new")
		if err != nil {
			t.Fatal(err)
		}
		config := tls + fmt.Sprintf("node: %s-new\ndata_dir: %s\nraft: {listen: %q, advertise: %q}\n"+
			"api: {listen: %q, advertise: %q}\nhttp: {listen: %q}\n",
			n.ID, w.dataDir(n)+"-new", n.Raft, n.Raft, n.API, n.API, n.HTTP)
		if err := os.WriteFile(w.configPath(n), []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func (w *witness) configPath(n *lab.Node) string {
	return filepath.Join(w.Dir(), n.ID, "witnessd.yaml")
}

func (w *witness) restore(ctx context.Context, n *lab.Node, backup string) (string, error) {
	out, err := exec.CommandContext(ctx, w.Program(n.ID, "witnessd"), "restore",
		"--config", w.configPath(n), "--snapshot", backup).CombinedOutput()
	return string(out), err
}

func (w *witness) refuseDamaged(ctx context.Context, t *testing.T, backup []byte) {
	t.Helper()
	rng := rand.New(rand.NewPCG(5, 5))
	damaged := map[string][]byte{
		"nothing": nil, "half of it": backup[:len(backup)/2], "all but its end": backup[:len(backup)-1],
		"its head": backup[:20],
	}
	for range 3 {
		file := bytes.Clone(backup)
		at := rng.IntN(len(file))
		file[at] ^= 1 << rng.IntN(8)
		damaged[fmt.Sprintf("a bit of byte %d", at)] = file
	}
	path := filepath.Join(w.Dir(), "damaged")
	for name, file := range damaged {
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := w.restore(ctx, w.Nodes[0], path)
		if err == nil || !strings.Contains(out, "backup") || !strings.Contains(out, "use another backup") {
			t.Errorf("%s: %v: %s", name, err, out)
		}
		if _, err := os.Stat(w.dataDir(w.Nodes[0]) + "-new"); err == nil {
			t.Errorf("%s: something was left behind", name)
		}
	}
}

// joinNodes starts the new nodes and adds them to the first.
func (w *witness) joinNodes(ctx context.Context, t *testing.T) {
	t.Helper()
	w.terms = map[string]uint64{} // other nodes
	for _, c := range w.clients {
		if err := c.node.Start(); err != nil {
			t.Fatal(err)
		}
		if err := w.waitOpen(ctx, c); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range w.Nodes[1:] {
		add := func() error { return w.Command(ctx, "node", "add", n.ID+"-new", "--raft", n.Raft, "--api", n.API) }
		if err := testenv.Poll(ctx, recoveryTimeout, add); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.waitConverged(ctx); err != nil {
		t.Fatal(err)
	}

}

// checkRestored compares a node with a state of the previous generation.
func (c client) checkRestored(ctx context.Context, then *ledger.Ledger) error {
	v, err := c.readView(ctx)
	if err != nil {
		return err
	}
	if len(v.pairs) != len(then.Pairs()) {
		return fmt.Errorf("%d pairs, want %d", len(v.pairs), len(then.Pairs()))
	}
	for _, r := range then.Pairs() {
		m := v.pairs[r.Name]
		if m.GetId() != string(r.ID) || contentOf(m) != contentOfRecord(r) {
			return fmt.Errorf("pair %s is %v, want %+v", r.Name, m, r)
		}
		if m.GetRevision() <= uint64(r.Revision) {
			return fmt.Errorf("pair %s is at revision %d, and was at %d", r.Name, m.GetRevision(), r.Revision)
		}
	}
	return nil
}
