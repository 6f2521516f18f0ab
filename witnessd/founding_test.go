package witnessd_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd"
)

// newLoneNode returns a world in which nothing runs, and the configuration of n1, which lists only itself.
func newLoneNode(t *testing.T) (*onDisk, witnessd.Config) {
	d := &onDisk{world: newWorld(t), root: t.TempDir()}
	d.ids = []string{"n1"}
	c := d.withNewFile(d.configOf("n1"))
	t.Cleanup(d.stopAll) // before the directories are removed
	return d, c
}

// wantLeaderAfterStart runs a node by itself for a minute, and stops it.
func (d *onDisk) wantLeaderAfterStart(c witnessd.Config, want string) {
	d.t.Helper()
	d.run(c.Node, c)
	time.Sleep(time.Minute)
	s, err := d.witnessClient(c.Node).GetStatus(d.t.Context(), &witnessv1.GetStatusRequest{Local: true})
	if err != nil || s.GetLeader() != want {
		d.t.Fatalf("the leader is %q (%v), want %q", s.GetLeader(), err, want)
	}
	d.stop(c.Node)
}

func (d *onDisk) loseDisk(c witnessd.Config) {
	d.t.Helper()
	if err := os.RemoveAll(c.DataDir); err != nil {
		d.t.Fatal(err)
	}
}

// A witness has grown from one node to three. After a power cut the first node starts first, on a new disk.
func TestFirstNodeFoundsOnlyOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, first := newLoneNode(t)
		d.run("n1", first)
		d.waitLeader()
		d.createSales("n1")
		added := []witnessd.Config{d.configOf("n2"), d.configOf("n3")}
		for i := range added {
			added[i].Nodes = nil
			c := added[i]
			d.run(c.Node, c)
			request := &witnessv1.AddNodeRequest{Id: c.Node, RaftAddress: c.Raft.Advertise, ApiAddress: c.API.Advertise}
			if _, err := d.witnessClient("n1").AddNode(t.Context(), request); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		d.stopAll()
		d.loseDisk(first)
		d.wantLeaderAfterStart(first, "")

		d.ids = []string{"n1", "n2", "n3"}
		for _, c := range append(added, first) {
			d.run(c.Node, c)
		}
		time.Sleep(time.Minute)
		if p := d.getPair("n1"); p.GetName() != "sales" {
			t.Errorf("n1 shows %v", p)
		}
	})
}

func TestLoneNodeWaitsWithoutARequest(t *testing.T) {
	for name, change := range map[string]func(*witnessd.Config){
		"no list":                     func(c *witnessd.Config) { c.Nodes = nil },
		"join: true of release 0.5.0": func(c *witnessd.Config) { c.FormerJoin = new(true) },
		"the use cannot be recorded":  func(c *witnessd.Config) { c.File = filepath.Join(c.File, "below a file") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d, c := newLoneNode(t)
				change(&c)
				d.wantLeaderAfterStart(c, "")
				if err := witnessd.Found(c, nil); err != nil {
					t.Fatal(err)
				}
				d.wantLeaderAfterStart(c, "n1")
				d.loseDisk(c)
				d.wantLeaderAfterStart(c, "")
			})
		})
	}
}

// A start with data uses the configuration up too, like the first start after an upgrade.
func TestStartWithDataLeavesNoRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, c := newLoneNode(t)
		if err := witnessd.Found(c, nil); err != nil {
			t.Fatal(err)
		}
		d.wantLeaderAfterStart(c, "n1")
		d.loseDisk(c)
		d.wantLeaderAfterStart(c, "")
	})
}

func TestFoundRefusals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newOnDisk(t)
		wantRefusal := func(c witnessd.Config, want string) {
			t.Helper()
			if err := witnessd.Found(c, nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		c := d.configOf("n1")
		wantRefusal(c, "lists other nodes")
		c.Nodes = nil
		wantRefusal(c, "stop the node first")
		d.stop("n1")
		wantRefusal(c, "has the data of a witness")
	})
}

// Release 0.5.0 wrote the key join, and allowed a list of other nodes beside it.
func TestConfigWithFormerJoinKey(t *testing.T) {
	const n4 = "node: n4\nraft: {advertise: 'w4:7400'}\napi: {advertise: 'w4:7401'}\n"
	for _, rest := range []string{
		"join: true\nnodes: []",
		"join: true\nnodes: [{id: n1, raft: 'w1:7400', api: 'w1:7401'}]",
		"join: false\nnodes: [{id: n4, raft: 'w4:7400', api: 'w4:7401'}]",
	} {
		if _, err := witnessd.ParseConfig([]byte(n4 + rest)); err != nil {
			t.Errorf("%s: %v", rest, err)
		}
	}
}
