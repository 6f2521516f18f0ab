package doctor

import (
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/state"
)

func TestAllHostsOfAPairAreChecked(t *testing.T) {
	h := host{
		config: config.Config{Host: "c", Instances: []config.Instance{{Name: "main"}}}, store: state.In(t.TempDir(), ""),
	}
	peer := func(name string) lease.Peer { return lease.Peer{Host: name, LinkAddress: name + ":1"} }
	err := h.store.Epoch("main").Save(lease.File{
		Name: "sales", Epoch: 2, Primary: "a", Mirror: "b", Peer: peer("a"),
		Hosts: &lease.Roster{
			{Peer: peer("a")}, {Peer: peer("b")}, {Peer: peer("c"), Spare: true}, {Peer: peer("d"), Delay: time.Minute},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(h.partnersOnFile()); got != "map[a:a:1 b:b:1 d:d:1]" {
		t.Errorf("contacts %s", got)
	}
	const want = "pair sales, epoch 2, primary a, mirror b, spare c, replica d (delayed by 1m0s)"
	if got := h.checkEpochFiles()[0].Detail; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
