package witnessd_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// TestBackupAndRestore checks the witness's side of rule R15. A new node is restored from a follower's backup,
// and decides nothing until both agents have reported and one lease has passed.
func TestBackupAndRestore(t *testing.T) {
	backup := takeBackup(t)
	c := restoreConfig(t)
	got, err := witnessd.Restore(c, bytes.NewReader(backup), 7, testLog("restore"))
	if err != nil || got.Generation != 7 || got.Pairs != 1 {
		t.Fatalf("restore: %+v, %v", got, err)
	}
	if _, err := witnessd.Restore(c, bytes.NewReader(backup), 0, testLog("restore")); err == nil ||
		!strings.Contains(err.Error(), "empty") {
		t.Errorf("restore into a directory that is not empty: %v", err)
	}
	half := c
	half.DataDir = filepath.Join(t.TempDir(), "other")
	if _, err := witnessd.Restore(half, bytes.NewReader(backup[:100]), 0, testLog("restore")); err == nil {
		t.Error("half a backup was restored")
	}
	synctest.Test(t, func(t *testing.T) { checkRestoredNode(t, c) })
}

// checkRestoredNode runs the node that Restore has made.
func checkRestoredNode(t *testing.T, c witnessd.Config) {
	w := newWorld(t)
	w.ids = []string{"n1"}
	w.run("n1", c)
	start := time.Now()
	w.waitLeader()
	a := w.startAgent("a", "n1")
	a.updateReport(func(r *witnessv1.PairReport) { r.Epoch, r.EpochPrimary, r.Revision = 3, "a", 20 }) // ahead of the backup
	time.Sleep(5 * time.Second)
	p := w.getPair("n1")
	if p.GetStage() != witnessv1.Stage_STAGE_RESTORED || p.GetRevision()>>40 != 7 || a.leaseCount() > 0 {
		t.Errorf("with one agent: %v, %d leases", p, a.leaseCount())
	}
	why, err := w.adminClient("n1").ExplainPair(t.Context(), &witnessv1.ExplainPairRequest{Pair: "sales"})
	if err != nil || len(why.GetVerdicts()) != 1 || why.GetVerdicts()[0].GetOk() {
		t.Errorf("explain: %v, %v", why, err)
	}
	speak := &witnessv1.AdoptPairRequest{Pair: "sales", Host: "b", By: "me"}
	waived, err := w.adminClient("n1").AdoptPair(t.Context(), speak)
	if h := waived.GetPair().GetHosts(); err != nil || h[0].GetEpochFileWaived() || !h[1].GetEpochFileWaived() {
		t.Errorf("adopt: %v, %v", waived, err)
	}
	w.waitUntil("the pair is adopted", 2*time.Second, func() bool {
		return w.getPair("n1").GetStage() == witnessv1.Stage_STAGE_READY
	})
	if p := w.getPair("n1"); p.GetEpoch() < 4 || p.GetPrimary() != "a" || time.Since(start) < 3*time.Second {
		t.Errorf("adopted after %v: %v", time.Since(start), p)
	}
}

// TestRestoredAmongOldNodes: nodes on their old directories and a restored node reject each other, and the error
// explains why.
func TestRestoredAmongOldNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		backup := w.takeBackup()
		a.leave()
		b.leave()
		w.stop("n1")
		delete(w.disks, "n1")
		c := restoreConfig(t)
		got, err := witnessd.Restore(c, bytes.NewReader(backup), 0, nil)
		if err != nil {
			t.Fatal(err)
		}
		w.run("n1", c)
		time.Sleep(10 * time.Second)
		st, err := w.localStatus("n1")
		if err != nil || st.GetLeader() != "n1" || st.GetGeneration() != got.Generation {
			t.Fatalf("status: %v, %v", st, err)
		}
		began := time.Now()
		_, err = w.witnessClient("n1").AddNode(t.Context(), &witnessv1.AddNodeRequest{
			Id: "n2", RaftAddress: "n2:7400", ApiAddress: "n2:7401",
		})
		wantReason(t, err, "GROUP_CHANGE")
		if took := time.Since(began); took > time.Second || !strings.Contains(err.Error(), "move its data directory away") {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// takeBackup returns a backup with the pair sales.
func takeBackup(t *testing.T) (backup []byte) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w, _, _ := armedPair(t)
		backup = w.takeBackup()
	})
	return backup
}

// takeBackup takes a backup through a follower.
func (w *world) takeBackup() []byte {
	w.t.Helper()
	var backup bytes.Buffer
	stream, err := w.witnessClient(w.anyFollower()).Snapshot(w.t.Context(), &witnessv1.SnapshotRequest{})
	for err == nil {
		var m *witnessv1.SnapshotResponse
		if m, err = stream.Recv(); err == nil {
			backup.Write(m.GetChunk())
		}
	}
	if !errors.Is(err, io.EOF) {
		w.t.Fatalf("snapshot: %v", err)
	}
	return backup.Bytes()
}

// restoreConfig returns the configuration of a restored node.
func restoreConfig(t *testing.T) witnessd.Config {
	c := witnessd.DefaultConfig()
	c.Insecure = true // the network is in memory
	c.Node, c.DataDir = "n1", filepath.Join(t.TempDir(), "data")
	c.Raft.Advertise, c.API.Advertise = "n1:7400", "n1:7401"
	c.Nodes = []witnessd.NodeConfig{{ID: "n1", Raft: "n1:7400", API: "n1:7401"}}
	return c
}

// TestGenerationOfARestore: a generation that may have been used before is refused.
func TestGenerationOfARestore(t *testing.T) {
	backup, err := os.ReadFile(filepath.Join("testdata", "v2", goldenBackup)) // of generation 1, in 2023
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) { // in 2000
		for _, test := range []struct {
			generation uint64
			want       string
		}{
			{0, "shows 2000-01-01T00:00:00Z, but the backup has an event at 2023-11-14T22:28:20Z: set the clock"},
			{1, "use 2 to 16777215"},
			{1 << 24, "use 2 to 16777215"},
			{2, ""},
		} {
			got, err := witnessd.Restore(restoreConfig(t), bytes.NewReader(backup), test.generation, nil)
			if test.want == "" && (err != nil || got.Generation != test.generation) ||
				test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("generation %d: %+v, %v; want %q", test.generation, got, err, test.want)
			}
		}
	})
}

// TestRestoredTwice: a second restore of the same backup uses revisions above those that agents remember from the
// first.
func TestRestoredTwice(t *testing.T) {
	backup := takeBackup(t)
	remembered := make(map[string]*witnessv1.PairReport)
	first := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, at := range []time.Time{first, first.Add(time.Minute)} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(at))
			c := restoreConfig(t)
			if _, err := witnessd.Restore(c, bytes.NewReader(backup), 0, testLog("restore")); err != nil {
				t.Fatal(err)
			}
			w := newWorld(t)
			w.ids = []string{"n1"}
			w.run("n1", c)
			w.waitLeader()
			for _, name := range []string{"a", "b"} {
				h := w.startAgent(name, "n1")
				if was := remembered[name]; was != nil {
					h.updateReport(func(r *witnessv1.PairReport) {
						r.Pair, r.Epoch, r.EpochPrimary, r.Revision = was.GetPair(), was.GetEpoch(), was.GetEpochPrimary(), was.GetRevision()
					})
				}
				defer func() {
					h.leave()
					remembered[name] = h.pairReport
				}()
			}
			w.untilArmed()
			for range 5 * (2 - len(remembered)) { // the first witness changes more than the second
				if _, err := w.adminClient("n1").Pause(t.Context(), &witnessv1.PauseRequest{Pair: "sales"}); err != nil {
					t.Fatal(err)
				}
				if _, err := w.adminClient("n1").Resume(t.Context(), &witnessv1.ResumeRequest{Pair: "sales"}); err != nil {
					t.Fatal(err)
				}
				w.untilArmed()
			}
		})
	}
}
