//go:build linux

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

	"github.com/witnessd/witnessd/internal/sys/clock"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
)

// measureIdle measures nodes that receive no requests.
func (b *bench) measureIdle(ctx context.Context) error {
	time.Sleep(2 * time.Second)
	before, err := readUsage(b.fleet.Nodes)
	if err != nil {
		return err
	}
	_ = clock.Sleep(ctx, b.idle)
	after, err := readUsage(b.fleet.Nodes)
	if err != nil {
		return err
	}
	cpu, memory := sumUsage(before, after)
	b.idleMemory = memory
	b.idleCPU = time.Duration(float64(cpu) / after[0].at.Sub(before[0].at).Seconds())
	fmt.Printf("idle nodes with %d pairs take %s\n", len(b.hosts)/2*b.instances, formatUsage(before, after))
	return nil
}

// sample holds the resource usage of nodes and agents, and the agents' counters.
type sample struct {
	nodes, agents []usage
	state
}

func (b *bench) takeSample() (s sample, err error) {
	if s.nodes, err = readUsage(b.fleet.Nodes); err != nil {
		return s, err
	}
	if s.agents, err = readUsage(b.workers); err != nil {
		return s, err
	}
	s.state, err = b.workers.readState(nil)
	return s, err
}

// takeAnswers returns the response statistics of all agents since the last call.
func (b *bench) takeAnswers() (all Answers, err error) {
	got := make([]Answers, len(b.workers))
	err = b.workers.forEach(func(n int, c worker) error { return c.Call("Worker.TakeAnswers", struct{}{}, &got[n]) })
	for _, a := range got {
		all.Count, all.Late = all.Count+a.Count, max(all.Late, a.Late)
	}
	return all, err
}

// collectGarbage runs the workers' collectors, and waits for the agents to recover.
func (b *bench) collectGarbage(ctx context.Context) error {
	return errors.Join(b.workers.collectGarbage(), clock.Sleep(ctx, 5*time.Second))
}

// settling is the wait between two steps, which the manual leaves out.
const settling = "99 % of the agents have their second session after"

// waitSettled waits until the agents have opened their second sessions, and collects garbage.
func (b *bench) waitSettled(ctx context.Context) error {
	want := len(b.hosts) * 99 / 100
	now, err := b.workers.readState(nil)
	if err == nil && now.reserves < want {
		err = b.measureEvent(settling, func() (time.Time, error) {
			return time.Now(), b.waitForCount(ctx, nil, want, func(s state) int { return s.reserves })
		})
	}
	return errors.Join(err, b.collectGarbage(ctx))
}

func (b *bench) measureSteady(ctx context.Context) error {
	if err := b.waitSettled(ctx); err != nil {
		return err
	}
	return b.measureLoad(ctx, "steady", b.steady)
}

// measureLoad measures the steady state.
func (b *bench) measureLoad(ctx context.Context, what string, while time.Duration) error {
	if _, err := b.takeAnswers(); err != nil {
		return err
	}
	before, err := b.takeSample()
	if err != nil {
		return err
	}
	_ = clock.Sleep(ctx, while)
	answered, err := b.takeAnswers()
	if err != nil {
		return err
	}
	after, err := b.takeSample()
	if err != nil {
		return err
	}
	wall := after.nodes[0].at.Sub(before.nodes[0].at).Seconds()
	nodes, memory := sumUsage(before.nodes, after.nodes)
	agents, _ := sumUsage(before.agents, after.agents)
	each := func(cpu time.Duration) int64 { return cpu.Microseconds() / int64(max(1, answered.Count)) }
	fmt.Printf("%s for %.0f s: %.0f heartbeats a second, 99 %% of them answered within %v\n  %v\n", what, wall,
		float64(answered.Count)/wall, answered.Late.Round(time.Millisecond), after.formatSince(before.state))
	fmt.Printf("  the nodes take %s\n  a heartbeat costs them %d µs (%d µs beyond idling), and its agent %d µs\n"+
		"  an agent costs them %d KB\n", formatUsage(before.nodes, after.nodes), each(nodes),
		each(nodes-time.Duration(wall*float64(b.idleCPU))), each(agents), (memory-b.idleMemory)/len(b.hosts)>>10)
	b.table += fmt.Sprintf("| %s for %.0f s, at %.0f reports a second; the three nodes use | %s |\n", what, wall,
		float64(answered.Count)/wall, formatUsage(before.nodes, after.nodes))
	return nil
}

// scrapeInterval matches Prometheus's sample configuration.
const scrapeInterval = 15 * time.Second

// measureMonitored measures the load while Prometheus scrapes the leader and a dashboard watches all pairs.
func (b *bench) measureMonitored(ctx context.Context) error {
	leader, err := b.fleet.Leader(ctx)
	if err != nil {
		return err
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { end(b.watchPairs(ctx, leader)) }()
	go func() { end(scrape(ctx, leader)) }()
	return errors.Join(b.measureLoad(ctx, "with Prometheus and a dashboard", 2*scrapeInterval), context.Cause(ctx))
}

func (b *bench) watchPairs(ctx context.Context, n *lab.Node) error {
	conn, err := n.Connect()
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

func scrape(ctx context.Context, n *lab.Node) error {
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
		if err := cmp.Or(err, answer.Body.Close(), clock.Sleep(ctx, scrapeInterval)); err != nil {
			return fmt.Errorf("read the leader's metrics: %w", err)
		}
	}
}
