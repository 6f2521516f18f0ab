package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/witnessd/witnessd/internal/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// measureIdle measures nodes that receive no requests.
func (b *bench) rest(ctx context.Context) error {
	time.Sleep(2 * time.Second)
	before, err := used(b.fleet.Nodes)
	if err != nil {
		return err
	}
	_ = clock.Sleep(ctx, b.idle)
	after, err := used(b.fleet.Nodes)
	if err != nil {
		return err
	}
	cpu, memory := total(before, after)
	b.bare = memory
	b.quiet = time.Duration(float64(cpu) / after[0].at.Sub(before[0].at).Seconds())
	fmt.Printf("idle nodes with %d pairs take %s\n", len(b.guests)/2*b.instances, taken(before, after))
	return nil
}

// sample holds the resource usage of nodes and agents, and the agents' counters.
type spent struct {
	nodes, agents []usage
	state
}

func (b *bench) spent() (s spent, err error) {
	if s.nodes, err = used(b.fleet.Nodes); err != nil {
		return s, err
	}
	if s.agents, err = used(b.crowds); err != nil {
		return s, err
	}
	s.state, err = b.crowds.state(nil)
	return s, err
}

// takeAnswers returns the response statistics of all agents since the last call.
func (b *bench) answers() (all Answers, err error) {
	got := make([]Answers, len(b.crowds))
	err = b.crowds.each(func(n int, c crowd) error { return c.Call("Crowd.Take", struct{}{}, &got[n]) })
	for _, a := range got {
		all.Count, all.Late = all.Count+a.Count, max(all.Late, a.Late)
	}
	return all, err
}

// collectGarbage runs the workers' collectors, and waits for the agents to recover.
func (b *bench) sweep(ctx context.Context) error {
	return errors.Join(b.crowds.clean(), clock.Sleep(ctx, 5*time.Second))
}

// waitSettled waits until the agents have opened their second sessions, and collects garbage.
func (b *bench) settle(ctx context.Context) error {
	want := len(b.guests) * 99 / 100
	now, err := b.crowds.state(nil)
	if err == nil && now.reserves < want {
		err = b.report("99 % of the agents have their second session after", func() (time.Time, error) {
			return time.Now(), b.await(ctx, nil, want, func(s state) int { return s.reserves })
		})
	}
	return errors.Join(err, b.sweep(ctx))
}

func (b *bench) steadily(ctx context.Context) error {
	if err := b.settle(ctx); err != nil {
		return err
	}
	return b.watch(ctx, "steady", b.steady)
}

// watch measures the steady state.
func (b *bench) watch(ctx context.Context, what string, while time.Duration) error {
	if _, err := b.answers(); err != nil {
		return err
	}
	before, err := b.spent()
	if err != nil {
		return err
	}
	_ = clock.Sleep(ctx, while)
	answered, err := b.answers()
	if err != nil {
		return err
	}
	after, err := b.spent()
	if err != nil {
		return err
	}
	wall := after.nodes[0].at.Sub(before.nodes[0].at).Seconds()
	nodes, memory := total(before.nodes, after.nodes)
	agents, _ := total(before.agents, after.agents)
	each := func(cpu time.Duration) int64 { return cpu.Microseconds() / int64(max(1, answered.Count)) }
	fmt.Printf("%s for %.0f s: %.0f heartbeats a second, 99 %% of them answered within %v\n  %v\n", what, wall,
		float64(answered.Count)/wall, answered.Late.Round(time.Millisecond), after.since(before.state))
	fmt.Printf("  the nodes take %s\n  a heartbeat costs them %d µs (%d µs beyond idling), and its agent %d µs\n"+
		"  an agent costs them %d KB\n", taken(before.nodes, after.nodes), each(nodes),
		each(nodes-time.Duration(wall*float64(b.quiet))), each(agents), (memory-b.bare)/len(b.guests)>>10)
	return nil
}

// scrapeEvery is as in the configuration that Prometheus comes with.
const scrapeEvery = 15 * time.Second

// measureMonitored measures the load while Prometheus scrapes the leader and a dashboard watches all pairs.
func (b *bench) watched(ctx context.Context) error {
	leader, err := b.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { end(b.show(ctx, leader)) }()
	go func() { end(scrape(ctx, leader)) }()
	return errors.Join(b.watch(ctx, "with Prometheus and a screen", 2*scrapeEvery), context.Cause(ctx))
}

func (b *bench) show(ctx context.Context, n *fleet.Node) error {
	conn, err := b.dial(n)
	if err != nil {
		return err
	}
	defer conn.Close()
	pairs, err := witnessv1.NewAdminServiceClient(conn).WatchPairs(ctx, &witnessv1.WatchPairsRequest{})
	for err == nil {
		err = pairs.RecvMsg(new(emptypb.Empty)) // decoding would happen on another machine
	}
	return fmt.Errorf("watch all pairs: %w", err)
}

func scrape(ctx context.Context, n *fleet.Node) error {
	for {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+"/metrics", nil)
		if err != nil {
			return err
		}
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(answer.Body)
		if !bytes.Contains(text, []byte("witnessd_pair_armed{")) {
			err = errors.Join(err, fmt.Errorf("%s, and no pairs", answer.Status))
		}
		if err := cmp.Or(err, answer.Body.Close(), clock.Sleep(ctx, scrapeEvery)); err != nil {
			return fmt.Errorf("read the leader's metrics: %w", err)
		}
	}
}
