package link_test

import (
	"context"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/link"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// replaced is a witness in which node old has gained a successor, and the file of an agent that has learned of it.
type replaced struct {
	t         *testing.T
	net       *network
	old, next *node
	file      string
}

func newReplaced(t *testing.T) *replaced {
	r := &replaced{t: t, net: newNetwork(), file: link.KnownNodesFile(t.TempDir())}
	r.old, r.next = newNode(r.net, "old"), newNode(r.net, "next")
	t.Cleanup(r.old.server.Stop)
	t.Cleanup(r.next.server.Stop)
	for _, n := range []*node{r.old, r.next} {
		n.set(func() { n.leader, n.nodes = "next", []*witnessv1.WitnessNode{r.next.listed("next")} })
	}
	return r
}

// boot runs an agent during the steps, and returns the nodes that it has reached.
func (r *replaced) boot(endpoint string, steps func()) (reached []string) {
	var states list[link.SessionState]
	w := link.NewWitness(link.WitnessOptions{
		Host: "db1", AgentID: "a-1", Start: "s-1", Endpoints: []string{endpoint}, NodesFile: r.file, Dial: r.net.dial,
		OnAnswer: func(link.Answer) {}, OnState: states.add,
	})
	ctx, cancel := context.WithCancel(r.t.Context())
	ended := make(chan error)
	go func() { ended <- w.Run(ctx) }()
	steps()
	cancel()
	if err := <-ended; err != nil {
		r.t.Fatal(err)
	}
	for _, s := range states.all() {
		if s.Up {
			reached = append(reached, s.Node)
		}
	}
	return reached
}

func lasting(d time.Duration) func() { return func() { time.Sleep(d) } }

func (r *replaced) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func TestLearnedNodesSurviveAReboot(t *testing.T) {
	for name, learn := range map[string]func(*replaced){
		"plain": func(r *replaced) { r.boot(r.old.address, lasting(5*time.Second)) },
		"damaged file": func(r *replaced) {
			r.must(os.WriteFile(r.file, []byte(`{"learned": ["ne`), 0o600))
			r.boot(r.old.address, lasting(5*time.Second))
		},
		"writes fail for a while": func(r *replaced) {
			r.must(os.Mkdir(r.file+".new", 0o700))
			r.boot(r.old.address, func() {
				time.Sleep(5 * time.Second)
				r.must(os.Remove(r.file + ".new"))
				time.Sleep(40 * time.Second)
			})
		},
		"only a removed node answers in between": func(r *replaced) {
			r.boot(r.old.address, lasting(5*time.Second))
			r.next.set(func() { r.next.silent = true })
			r.old.set(func() { r.old.leader, r.old.nodes = "", []*witnessv1.WitnessNode{r.old.listed("old")} })
			r.boot(r.old.address, lasting(5*time.Second))
			r.next.set(func() { r.next.silent = false })
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReplaced(t)
				learn(r)
				r.old.stop()
				if got := r.boot(r.old.address, lasting(time.Second)); !slices.Contains(got, "next") {
					t.Errorf("reached %v after the reboot", got)
				}
			})
		})
	}
}

func TestChangedEndpointsGoBeforeLearnedNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplaced(t)
		r.boot(r.old.address, lasting(5*time.Second))
		if got := r.boot("mistyped.example:7401", lasting(15*time.Second)); !slices.Contains(got, "next") {
			t.Errorf("with an unreachable endpoint: reached %v", got)
		}
		other := newNode(r.net, "other")
		defer other.stop()
		other.set(func() { other.leader, other.nodes = "other", []*witnessv1.WitnessNode{other.listed("other")} })
		for range 2 {
			if got := r.boot(other.address, lasting(time.Minute)); !slices.Equal(got, []string{"other"}) {
				t.Errorf("with the endpoint of another witness: reached %v", got)
			}
		}
	})
}

func TestEndpointWithIPv6Zone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReplaced(t)
		r.next.stop()
		r.next.address = "[fe80::1%eth0]:7401"
		r.next.start()
		defer r.next.stop()
		if got := r.boot(r.next.address, lasting(time.Second)); !slices.Contains(got, "next") {
			t.Errorf("reached %v", got)
		}
	})
}
