package crash

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/testenv"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	clients = 4
	// pairsEach is the number of pairs that each client owns. With one client per pair, the content of every
	// revision is known, even if a response was lost.
	pairsEach = 6

	callTimeout = 2 * time.Second
	// recoveryTimeout allows for a restart of all three nodes on a busy machine.
	recoveryTimeout = 30 * time.Second
)

// load is a set of clients that change pairs continuously.
type load struct {
	t      *testing.T
	w      *witness
	enough atomic.Bool // each client finishes its current change, so that none is in flight
	ended  sync.WaitGroup

	acknowledged atomic.Int64
	unknown      atomic.Int64 // changes whose answer was lost

	mu    sync.Mutex
	pairs []*tracked
}

// startLoad creates the pairs and starts the clients.
func startLoad(ctx context.Context, t *testing.T, w *witness, seed uint64) *load {
	t.Helper()
	l := &load{t: t, w: w}
	for c := range clients {
		l.ended.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(c)))
			if err := l.runClient(ctx, rng, c); err != nil && ctx.Err() == nil {
				t.Errorf("client %d: %v", c, err)
				l.enough.Store(true)
			}
		})
	}
	return l
}

func (l *load) stop() {
	l.enough.Store(true)
	l.ended.Wait()
}

// makesProgress waits until more changes are acknowledged.
func (l *load) makesProgress() bool {
	const more = 60
	had := l.acknowledged.Load()
	return testenv.PollEvery(l.t.Context(), 20*time.Millisecond, recoveryTimeout, func() error {
		return testenv.Want(l.acknowledged.Load() >= had+more, "too few changes")
	}) == nil
}

// allPairs returns every pair that a client has begun to create.
func (l *load) allPairs() []*tracked {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]*tracked{}, l.pairs...)
}

// runClient changes its pairs in turn, and occasionally replaces an old pair with a new one.
func (l *load) runClient(ctx context.Context, rng *rand.Rand, number int) error {
	mine := make([]*tracked, pairsEach)
	made := 0
	for !l.enough.Load() {
		i := rng.IntN(len(mine))
		var err error
		switch {
		case mine[i] == nil:
			made++
			mine[i], err = l.createPair(ctx, rng, fmt.Sprintf("pair-%d-%d", number, made))
		case mine[i].revision > 5 && rng.IntN(40) == 0: // old enough that no create request is still in flight
			err = l.removePair(ctx, rng, mine[i])
			mine[i] = nil
		default:
			err = l.changePair(ctx, rng, mine[i])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *load) createPair(ctx context.Context, rng *rand.Rand, name string) (*tracked, error) {
	p := newTracked(name)
	want := content{mode: pair.ModeAutomatic.String(), timeout: pair.DefaultPolicy().ReleaseTimeout}
	p.recordRequest(want)
	l.mu.Lock()
	l.pairs = append(l.pairs, p)
	l.mu.Unlock()
	request := &witnessv1.CreatePairRequest{
		Name: name, Primary: name + "-a", By: "crash",
		Members: []*witnessv1.Member{{Host: name + "-a", Instance: "db"}, {Host: name + "-b", Instance: "db"}},
	}
	// Creating a pair with the same name and hosts is idempotent.
	err := l.retryCall(ctx, rng, func(ctx context.Context, c client) error {
		r, err := c.admin.CreatePair(ctx, request)
		if err != nil {
			return err
		}
		return permanent(p.recordAck(r.GetPair(), want))
	})
	return p, err
}

// changePair sends one request. If the response is lost, it reads the outcome.
func (l *load) changePair(ctx context.Context, rng *rand.Rand, p *tracked) error {
	want, ask := p.randomChange(rng)
	revision := p.recordRequest(want)
	var now *witnessv1.Pair
	err := l.w.call(ctx, rng, func(ctx context.Context, c client) (err error) {
		now, err = ask(ctx, c, revision)
		return err
	})
	if err == nil {
		l.acknowledged.Add(1)
		return p.recordAck(now, want)
	}
	l.unknown.Add(1)
	return l.retryCall(ctx, rng, func(ctx context.Context, c client) error {
		r, err := c.admin.GetPair(ctx, &witnessv1.GetPairRequest{Pair: p.name})
		if err != nil {
			return err
		}
		return permanent(p.recordRead(r.GetPair()))
	})
}

// request sends a change that is conditional on a revision.
type request func(ctx context.Context, c client, revision uint64) (*witnessv1.Pair, error)

// randomChange returns a change to new content, because a no-op would not be logged.
func (p *tracked) randomChange(rng *rand.Rand) (want content, ask request) {
	p.changes++
	want = p.currentContent()
	switch manual := pair.ModeManual.String(); {
	case rng.IntN(2) == 0:
		want.timeout = pair.DefaultPolicy().ReleaseTimeout + time.Duration(p.changes)*time.Millisecond
		return want, func(ctx context.Context, c client, revision uint64) (*witnessv1.Pair, error) {
			r, err := c.admin.SetPolicy(ctx, &witnessv1.SetPolicyRequest{
				Pair: p.name, ExpectedRevision: revision, By: "crash",
				Policy: &witnessv1.Policy{ReleaseTimeout: durationpb.New(want.timeout)},
			})
			return r.GetPair(), err
		}
	case want.mode == manual && rng.IntN(2) == 0:
		want.mode, want.reason = pair.ModeAutomatic.String(), ""
		return want, func(ctx context.Context, c client, revision uint64) (*witnessv1.Pair, error) {
			r, err := c.admin.Resume(ctx, &witnessv1.ResumeRequest{Pair: p.name, ExpectedRevision: revision, By: "crash"})
			return r.GetPair(), err
		}
	default:
		want.mode, want.reason = manual, fmt.Sprintf("reason %d of %s", p.changes, p.name)
		return want, func(ctx context.Context, c client, revision uint64) (*witnessv1.Pair, error) {
			r, err := c.admin.Pause(ctx, &witnessv1.PauseRequest{
				Pair: p.name, ExpectedRevision: revision, By: "crash", Reason: want.reason,
			})
			return r.GetPair(), err
		}
	}
}

func (l *load) removePair(ctx context.Context, rng *rand.Rand, p *tracked) error {
	p.removing = true
	err := l.retryCall(ctx, rng, func(ctx context.Context, c client) error {
		_, err := c.admin.RemovePair(ctx, &witnessv1.RemovePairRequest{Pair: p.name, By: "crash"})
		if status.Code(err) == codes.NotFound {
			return nil // by an earlier attempt
		}
		return err
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removed = err == nil
	return err
}

// errPermanent marks a wrong response, which must not be retried.
type errPermanent struct{ error }

func permanent(err error) error {
	if err == nil {
		return nil
	}
	return errPermanent{err}
}

// retryCall calls random nodes until one responds.
func (l *load) retryCall(ctx context.Context, rng *rand.Rand, ask func(context.Context, client) error) error {
	var last error
	for end := time.Now().Add(recoveryTimeout); time.Now().Before(end); {
		err := l.w.call(ctx, rng, ask)
		if wrong, ok := errors.AsType[errPermanent](err); ok {
			return wrong.error
		}
		if err == nil || ctx.Err() != nil {
			return err
		}
		last = err
		_ = clock.Sleep(ctx, 20*time.Millisecond)
	}
	return fmt.Errorf("no node has answered for %v: %w", recoveryTimeout, last)
}
