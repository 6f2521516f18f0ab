package witnessd_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// TestInsecureDirectory: a data directory written without TLS cannot be opened with TLS, or vice versa.
func TestInsecureDirectory(t *testing.T) {
	secure, open := restoreConfig(t).DataDir, restoreConfig(t).DataDir
	for _, step := range []struct {
		what string
		tls  bool
		dir  string
		want string // in the error; empty: it runs
	}{
		{"a new node with TLS", true, secure, ""},
		{"then without", false, secure, "start this node without --insecure"},
		{"a new node without TLS", false, open, ""},
		{"then with", true, open, "anybody could write to its log"},
		{"and without again", false, open, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t}
			if step.tls {
				w.pki = newPKI(t, "house")
			}
			w.startNodes().ids = []string{"n1"}
			c := w.withNewFile(restoreConfig(t))
			c.DataDir, c.Insecure = step.dir, !step.tls
			if step.want == "" {
				w.run("n1", c)
				w.waitLeader()
			} else if _, err := w.open("n1", c); err == nil || !strings.Contains(err.Error(), step.want) {
				t.Errorf("%s: %v, want %q", step.what, err, step.want)
			}
		})
	}
}

// TestFromInsecureToTLS follows docs/guides/certificates.md: a backup of a witness without TLS is restored with TLS, and
// its pairs are managed as before.
func TestFromInsecureToTLS(t *testing.T) {
	backup := takeBackup(t)
	c := restoreConfig(t)
	c.Insecure = false
	if _, err := witnessd.Restore(c, bytes.NewReader(backup), 7, nil); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes()
		w.ids = []string{"n1"}
		w.run("n1", c)
		w.waitLeader()
		w.startAgent("a", "n1")
		w.startAgent("b", "n1")
		w.untilArmed()
	})
}

// TestStatusNamesInsecureNode: a node without TLS is unreachable for nodes with TLS, but needs a different fix
// than a node that is down.
func TestStatusNamesInsecureNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1", "n2", "n3")
		one := w.anyFollower()
		shows := func(insecure bool) func() bool {
			return func() bool {
				st, err := w.witnessClient(w.waitLeader()).GetStatus(t.Context(), &witnessv1.GetStatusRequest{})
				if err != nil {
					return false
				}
				return slices.ContainsFunc(st.GetNodes(), func(n *witnessv1.NodeStatus) bool {
					return n.GetId() == one && !n.GetReachable() && n.GetInsecure() == insecure
				})
			}
		}
		w.stop(one)
		w.waitUntil("the node is down", 10*time.Second, shows(false))
		c := w.nodeConfig(one)
		c.Insecure = true
		w.run(one, c)
		w.waitUntil("the node does not use TLS", 10*time.Second, shows(true))
		w.stop(one)
		w.waitUntil("the node is down again", 10*time.Second, shows(false))
	})
}
