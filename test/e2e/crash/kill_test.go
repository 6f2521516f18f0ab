package crash

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
	"github.com/witnessd/witnessd/test/testenv"
)

var (
	kills = flag.Int("kills", 10, "how many times TestKills kills a node")
	seed  = flag.Uint64("seed", 0, "seed of TestKills; 0: random")
	live  = flag.Int("live", 0, "number of additional pairs with real agents and databases")
)

// TestKills kills and restarts one, two or all nodes at random while clients change pairs and take backups. All
// nodes must end up equal, with every acknowledged change, and every backup must hold a past state. The last
// backup is then restored.
func TestKills(t *testing.T) {
	need.Time(t)
	if *seed == 0 {
		*seed = rand.Uint64()
	}
	t.Logf("seed %d", *seed)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute+time.Duration(*kills)*5*time.Second) // with the build
	defer cancel()
	var agents []string
	for i := range *live {
		agents = append(agents, fmt.Sprint("live-", i))
	}
	w := startWitness(ctx, t, agents...)
	l := startLoad(ctx, t, w, *seed)
	b := startBackups(ctx, w, l)
	rng := rand.New(rand.NewPCG(*seed, 1000))
	for done := 0; done < *kills && !t.Failed(); {
		// Kills can follow each other faster than elections, and would then find no change to lose.
		for l.acknowledged.Load() < int64(done+len(w.clients)) && ctx.Err() == nil {
			sleepRandom(ctx, rng, 50)
		}
		sleepRandom(ctx, rng, 1400)
		n, err := w.killAndRestart(ctx, rng)
		if err != nil {
			t.Fatal(err)
		}
		done += n
	}
	sleepRandom(ctx, rng, 1400)
	b.stop()
	l.stop()
	for _, problem := range w.checkFinalState(ctx, l) {
		t.Error(problem)
	}
	if _, err := w.WaitArmed(ctx, recoveryTimeout); err != nil {
		t.Error(err)
	}
	for _, problem := range b.check(t) {
		t.Error(problem)
	}
	for _, line := range w.fatalLogLines() {
		t.Error(line)
	}
	t.Logf("%d changes acknowledged, %d answers lost, %d pairs, %d backups, terms %v",
		l.acknowledged.Load(), l.unknown.Load(), len(l.allPairs()), len(b.taken), w.terms)
	// A response is lost only if a node dies during the request, which may not happen in a few kills.
	unknown := l.unknown.Load() > 0 || *kills < 100
	if l.acknowledged.Load() < int64(*kills) || !unknown || len(b.taken) == 0 {
		t.Fatal("too little happened for this to prove anything")
	}
	t.Run("restore", func(t *testing.T) { w.checkRestore(ctx, t, b.taken[len(b.taken)-1]) })
}

func sleepRandom(ctx context.Context, rng *rand.Rand, most int) {
	_ = clock.Sleep(ctx, time.Duration(rng.IntN(most))*time.Millisecond)
}

// killAndRestart kills one node, at times two or all three at once, and starts them again in any order.
func (w *witness) killAndRestart(ctx context.Context, rng *rand.Rand) (killed int, err error) {
	killed = []int{1, 1, 1, 1, 1, 1, 2, 2, 3, 3}[rng.IntN(10)]
	victims := rng.Perm(len(w.clients))[:killed]
	var dying sync.WaitGroup
	for _, v := range victims {
		dying.Go(w.clients[v].node.Kill)
	}
	dying.Wait()
	for _, v := range victims {
		sleepRandom(ctx, rng, 300)
		if err := w.clients[v].node.Start(); err != nil {
			return killed, err
		}
	}
	for _, v := range victims {
		if err := w.waitOpen(ctx, w.clients[v]); err != nil {
			return killed, err
		}
	}
	return killed, nil
}

// checkFinalState waits for the nodes to converge, and compares their state with the acknowledged changes.
func (w *witness) checkFinalState(ctx context.Context, l *load) (problems []string) {
	rng := rand.New(rand.NewPCG(0, 0))
	for _, p := range l.allPairs() {
		// After a read through the leader, the last unanswered request has either been applied or never will be.
		if err := l.settlePair(ctx, rng, p); err != nil {
			return append(problems, err.Error())
		}
	}
	views, err := w.waitConverged(ctx)
	if err != nil {
		return append(problems, err.Error())
	}
	return append(problems, comparePairs(views[0], l.allPairs())...)
}

// waitConverged waits until all nodes are at the same index, and checks that their states are equal.
func (w *witness) waitConverged(ctx context.Context) ([]view, error) {
	views := make([]view, len(w.clients))
	err := testenv.PollEvery(ctx, 20*time.Millisecond, recoveryTimeout, func() (err error) {
		for i, c := range w.clients {
			if views[i], err = c.readView(ctx); err != nil || views[i].index != views[0].index {
				return errors.Join(fmt.Errorf("indexes %d, %d, %d", views[0].index, views[1].index, views[2].index), err)
			}
		}
		return nil
	})
	if err != nil {
		return views, fmt.Errorf("the nodes do not converge: %w", err)
	}
	var problems []error
	for i, v := range views {
		for _, problem := range diffViews(v, views[0]) {
			problems = append(problems, fmt.Errorf("node %s differs from node %s: %s",
				w.clients[i].node.ID, w.clients[0].node.ID, problem))
		}
	}
	return views, errors.Join(problems...)
}

// settlePair reads a pair, retrying until a node responds.
func (l *load) settlePair(ctx context.Context, rng *rand.Rand, p *tracked) error {
	return l.retryCall(ctx, rng, func(ctx context.Context, c client) error {
		r, err := c.admin.ListPairs(ctx, &witnessv1.ListPairsRequest{})
		if err != nil {
			return err
		}
		i := slices.IndexFunc(r.GetPairs(), func(m *witnessv1.Pair) bool { return m.GetName() == p.name })
		switch {
		case i < 0 && p.revision > 0 && !p.removing:
			return permanent(fmt.Errorf("pair %s is lost: it was at revision %d", p.name, p.revision))
		case i < 0:
			p.removed = true
			return nil
		case p.removed:
			return permanent(fmt.Errorf("pair %s was removed but still exists", p.name))
		}
		return permanent(p.recordRead(r.GetPairs()[i]))
	})
}

func diffViews(a, b view) (found []string) {
	if len(a.pairs) != len(b.pairs) {
		found = append(found, fmt.Sprintf("%d pairs, not %d", len(a.pairs), len(b.pairs)))
	}
	for name, p := range a.pairs {
		if !proto.Equal(p, b.pairs[name]) {
			found = append(found, fmt.Sprintf("pair %s is %v, not %v", name, p, b.pairs[name]))
		}
	}
	if !slices.EqualFunc(a.events, b.events, func(x, y *witnessv1.Event) bool { return proto.Equal(x, y) }) {
		found = append(found, fmt.Sprintf("the history has %d events, not the same as the other's %d",
			len(a.events), len(b.events)))
	}
	return found
}

// comparePairs checks that the clients and the nodes have the same pairs.
func comparePairs(v view, all []*tracked) (problems []string) {
	left := maps.Clone(v.pairs)
	for _, p := range all {
		m := left[p.name]
		delete(left, p.name)
		switch {
		case p.removed != (m == nil):
			problems = append(problems, fmt.Sprintf("pair %s: removed %v, exists: %v", p.name, p.removed, m != nil))
		case m == nil:
		case m.GetRevision() != p.revision || contentOf(m) != p.currentContent():
			problems = append(problems, fmt.Sprintf("pair %s is at revision %d with %+v, want %d with %+v",
				p.name, m.GetRevision(), contentOf(m), p.revision, p.currentContent()))
		}
	}
	for name := range left {
		if strings.HasPrefix(name, "live-") {
			continue
		}
		problems = append(problems, fmt.Sprintf("pair %s was never created", name))
	}
	return problems
}
