package witnessd_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	statusview "github.com/witnessd/witnessd/internal/view"
)

// testdata/three-nodes holds the data directories that release 99bc989, which predates witness identities, wrote
// for a witness with two pairs. Each node is named after its address.
func TestWitnessOfOlderReleaseGetsIdentity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		root := t.TempDir()
		unpackDir(t, filepath.Join("testdata", "three-nodes", "directories.bin"), root)
		w := newWorld(t)
		w.ids = []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}
		start := func(id string) {
			c := w.nodeConfig(id)
			c.DataDir = filepath.Join(root, id)
			w.run(id, c)
		}
		whole := func() (witness string) {
			t.Helper()
			w.waitUntil("three voters have one identity", 20*time.Second, func() bool {
				s := w.fullStatus(w.ids[0])
				nodes := s.GetNodes()
				witness = nodes[0].GetWitnessId()
				return statusview.Voters(s).MayFail() == 1 && witness != "" &&
					nodes[1].GetWitnessId() == witness && nodes[2].GetWitnessId() == witness
			})
			if pairs := w.listPairs(w.ids[0]); len(pairs) != 2 {
				t.Fatalf("pairs: %v", pairs)
			}
			return witness
		}
		for _, id := range w.ids {
			start(id)
		}
		witness := whole()

		w.stop(w.ids[2])
		if err := os.RemoveAll(filepath.Join(root, w.ids[2])); err != nil {
			t.Fatal(err)
		}
		start(w.ids[2])
		if got := whole(); got != witness {
			t.Errorf("the identity changed from %s to %s", witness, got)
		}
	})
}
