package witnessd_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/raftstore"
	"github.com/witnessd/witnessd/test/fake/raftstoretest"
	"github.com/witnessd/witnessd/witnessd"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

var add = flag.String("add", "", "write golden files of this release into testdata/NAME, which must not be there yet")

// Each directory of testdata holds the files that one release wrote, and their expected contents:
//
//	directory.bin  a data directory (tar, gzip): a snapshot and a compacted log, two terms
//	backup.bin     a backup of the same moment
//	records.bin    the ledger's snapshot of that moment
//
// Every later release must derive the third from each of the first two, because users who upgrade have such files.
// Add a directory whenever raftstore's format changes, and never change or remove one:
//
//	go test ./witnessd -run TestGoldenDirectories -add v2
const (
	goldenDirectory = "directory.bin"
	goldenBackup    = "backup.bin"
	goldenRecords   = "records.bin"
)

func TestGoldenDirectories(t *testing.T) {
	if *add != "" {
		synctest.Test(t, func(t *testing.T) { writeGolden(t, filepath.Join("testdata", *add)) })
	}
	all, err := filepath.Glob(filepath.Join("testdata", "v*"))
	if err != nil || len(all) == 0 {
		t.Fatalf("no golden files (%v)", err)
	}
	for _, dir := range all {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { openGolden(t, dir) })
			restoreGolden(t, dir)
		})
	}
}

// openGolden starts a node on the directory twice, so that it also reads the entries that this release appended.
func openGolden(t *testing.T, dir string) {
	t.Helper()
	data := t.TempDir()
	unpackDir(t, filepath.Join(dir, goldenDirectory), data)
	want := readState(t, filepath.Join(dir, goldenRecords))
	for range 2 {
		n := newGolden(t, data)
		if err := n.store.WaitApplied(t.Context(), want.AppliedIndex()); err != nil {
			t.Fatal(err)
		}
		compareStates(t, n.ledger, want)
		n.close()
	}
}

// restoreGolden restores the backup both as witnessd does and without starting a new generation.
func restoreGolden(t *testing.T, dir string) {
	t.Helper()
	backup, err := os.ReadFile(filepath.Join(dir, goldenBackup))
	if err != nil {
		t.Fatal(err)
	}
	want := readState(t, filepath.Join(dir, goldenRecords))
	got := ledger.New()
	_, err = raftstore.Restore(raftstore.Restoration{
		Dir: t.TempDir(), Self: goldenServer(), Backup: bytes.NewReader(backup), Machine: got,
	})
	if err != nil {
		t.Fatal(err)
	}
	compareStates(t, got, want)

	config := witnessd.Config{Node: "w1", DataDir: t.TempDir()}
	config.Raft.Advertise = "w1:1"
	r, err := witnessd.Restore(config, bytes.NewReader(backup), 0, nil)
	if err != nil || r.Generation <= want.Generation() || r.Pairs != len(want.Pairs()) {
		t.Errorf("restored %+v, %v; want a generation above %d with %d pairs", r, err, want.Generation(), len(want.Pairs()))
	}
}

func compareStates(t *testing.T, got, want *ledger.Ledger) {
	t.Helper()
	if !bytes.Equal(snapshotBytes(t, got), snapshotBytes(t, want)) {
		t.Errorf("came to index %d and\n%+v\nwant index %d and\n%+v",
			got.AppliedIndex(), got.Pairs(), want.AppliedIndex(), want.Pairs())
	}
}

func snapshotBytes(t *testing.T, l *ledger.Ledger) []byte {
	t.Helper()
	write, err := l.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func readState(t *testing.T, path string) *ledger.Ledger {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	l := ledger.New()
	if err := l.Restore(file); err != nil {
		t.Fatal(err)
	}
	return l
}

// golden is a single-node group with a real data directory.
type golden struct {
	t      *testing.T
	store  *raftstore.Store
	ledger *ledger.Ledger
}

func goldenServer() raftstore.Server { return raftstore.Server{ID: "w1", Address: "w1:1"} }

func newGolden(t *testing.T, dir string) *golden {
	t.Helper()
	stream, err := raftstoretest.NewNetwork().Host("w1").Stream(1)
	if err != nil {
		t.Fatal(err)
	}
	n := &golden{t: t, ledger: ledger.New()}
	n.store, err = raftstore.Open(raftstore.Options{
		ID: "w1", Dir: dir, Stream: stream, Machine: n.ledger, TrailingLogs: 5,
		Bootstrap: []raftstore.Server{goldenServer()},
	})
	if err != nil {
		t.Fatal(err)
	}
	for n.store.Read(t.Context()) != nil {
		time.Sleep(10 * time.Millisecond)
	}
	return n
}

func (n *golden) close() {
	n.t.Helper()
	if err := n.store.Close(); err != nil {
		n.t.Error(err)
	}
}

// mustPropose proposes bodies for one pair, all of which must be accepted.
func (n *golden) mustPropose(id pair.ID, bodies ...pair.Body) {
	n.t.Helper()
	for _, body := range bodies {
		r, known := n.ledger.Pair(id)
		if !known {
			r.Revision = n.ledger.FirstRevision()
		}
		n.proposeEntry(ledger.EncodeCommand(pair.Command{
			Pair: id, Revision: r.Revision, Term: pair.Term(n.store.CurrentTerm()), At: 1_700_000_000_000, Body: body,
		}))
	}
}

func (n *golden) proposeEntry(entry []byte) {
	n.t.Helper()
	result, err := n.store.Propose(n.t.Context(), entry)
	if err != nil {
		n.t.Fatal(err)
	}
	if r, ok := result.(ledger.Result); !ok || r.Refusal != nil {
		n.t.Fatalf("refused: %+v", result)
	}
}

func writeGolden(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(fmt.Errorf("golden files are only ever added: %w", err))
	}
	data := t.TempDir()
	n := newGolden(t, data)
	n.writeSnapshotted()
	if err := n.store.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.close()
	n = newGolden(t, data)
	n.writeLogTail()
	n.close()
	var directory, backup bytes.Buffer
	packDir(t, data, &directory)
	n = newGolden(t, data)
	if err := n.store.BackupSnapshot(t.Context(), &backup); err != nil {
		t.Fatal(err)
	}
	records := snapshotBytes(t, n.ledger)
	n.close()
	for name, content := range map[string][]byte{
		goldenDirectory: directory.Bytes(), goldenBackup: backup.Bytes(), goldenRecords: records,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func pairSpec(name string) pair.Create {
	return pair.Create{
		Name: name, Primary: "alpha", Mode: pair.ModeAutomatic, Policy: pair.DefaultPolicy(), By: "ann",
		Members: [2]pair.Member{{Host: "alpha", Instance: "main"}, {Host: "beta", Instance: "main"}},
	}
}

// writeSnapshotted writes the entries that go into the snapshot.
func (n *golden) writeSnapshotted() {
	n.t.Helper()
	n.proposeEntry(ledger.EncodeSetNode(ledger.Node{ID: "w1", RaftAddress: "w1:1", APIAddress: "w1:2"}))
	n.proposeEntry(ledger.EncodeSetNode(ledger.Node{ID: "w2", RaftAddress: "w2:1", APIAddress: "w2:2"}))
	n.mustPropose("id-sales", pairSpec("sales"), pair.Begin{}, pair.Announce{Member: pair.Member{
		Host: "beta", Instance: "main", LinkAddress: "beta:7401", ServiceAddress: "beta:5432", Engine: "postgres",
		SystemID: "7301",
	}}, pair.Arm{Host: "alpha"}, pair.Promote{To: "beta", Procedure: "p1", Cause: "alpha is silent"},
		pair.Expose{Host: "beta", Cause: "alpha is lost"}, pair.EndProcedure{ID: "p1", Done: true})
	n.mustPropose("id-old", pairSpec("old"), pair.Remove{Cause: "never used"})
	patient, _ := pair.ProfilePolicy("patient")
	n.mustPropose("id-stock", pairSpec("stock"), pair.Begin{}, pair.SetPolicy{Policy: patient, By: "ann"})
	for range 20 { // more entries than are retained after a snapshot
		n.mustPropose("id-stock", pair.Note{Kind: pair.FactWouldFailOver, Cause: "alpha is silent"})
	}
}

// writeLogTail writes the entries that stay in the log only.
func (n *golden) writeLogTail() {
	n.t.Helper()
	n.mustPropose("id-stock",
		pair.SetPolicy{Policy: pair.DefaultPolicy(), By: "ann"}, pair.LowerLongest{To: pair.DefaultPolicy().Lease},
		pair.SetMode{Mode: pair.ModeManual, Pause: pair.Pause{By: "ann", Reason: "patching"}},
		pair.StartProcedure{Procedure: pair.Procedure{
			ID: "p2", Kind: pair.KindSwitchover, Step: pair.StepRelease, Epoch: 1, Target: "beta",
			Timeout: 30 * time.Second, By: "ann", Reason: "patching", Started: 1_700_000_000_500,
		}},
		pair.StepProcedure{ID: "p2", Step: pair.StepPromote, Timeout: time.Minute, Cause: "released"},
		pair.Reinstate{Cause: "beta would not start"},
		pair.EndProcedure{ID: "p2", Reason: pair.ReasonAborted, Detail: "beta would not start"})
	n.mustPropose("id-sales", pair.ReplaceMirror{Member: pair.Member{Host: "gamma", Instance: "main"}, By: "bob"})
	n.proposeEntry(ledger.EncodeRestore(1, 1_700_000_900_000))
	n.mustPropose("id-sales", pair.Adopt{Epoch: 9, Primary: "gamma", Cause: "both agents reported"})
	n.mustPropose("id-new", pairSpec("old"))
	n.proposeEntry(ledger.EncodeRemoveNode("w2"))
	n.proposeEntry(ledger.EncodeRaise(ledger.Level))
	n.proposeEntry(ledger.EncodeDelivered(ledger.Cursor{Webhook: "pager", Sequence: 12}))
	change := ledger.Audit{At: 1_700_001_000_000, Pair: "id-sales", PairName: "sales", By: "user ann (admin)",
		Asked: ledger.AuditDetails{Call: "SetLabels", From: "192.0.2.7", Request: `{"pair":"sales"}`, Outcome: ledger.OutcomeOK}}
	n.proposeEntry(change.With(ledger.EncodeSetLabels("id-sales", []string{"team=payroll"})))
	n.proposeEntry(ledger.EncodeCreateToken(ledger.Token{ID: "t1", Hash: [32]byte{1}, Host: "delta",
		Expires: 1_700_009_000_000}, 1_700_001_000_000))
}

// packDir archives the files below dir, sorted by name and without machine-specific metadata.
func packDir(t *testing.T, dir string, to io.Writer) {
	t.Helper()
	zipped := gzip.NewWriter(to)
	out := tar.NewWriter(zipped)
	var paths []string
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			paths = append(paths, path)
		}
		return err
	})
	slices.Sort(paths)
	for _, path := range paths {
		content, readErr := os.ReadFile(path)
		name, relErr := filepath.Rel(dir, path)
		headErr := out.WriteHeader(&tar.Header{Name: filepath.ToSlash(name), Mode: 0o600, Size: int64(len(content))})
		_, writeErr := out.Write(content)
		err = errors.Join(err, readErr, relErr, headErr, writeErr)
	}
	if err := errors.Join(err, out.Close(), zipped.Close()); err != nil {
		t.Fatal(err)
	}
}

func unpackDir(t *testing.T, path, dir string) {
	t.Helper()
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	zipped, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	for in := tar.NewReader(zipped); ; {
		head, err := in.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		to := filepath.Join(dir, filepath.FromSlash(head.Name))
		content, err := io.ReadAll(in)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o700)); err == nil {
			err = os.WriteFile(to, content, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
