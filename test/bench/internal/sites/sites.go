// Package sites measures a witness and a pair whose machines are far apart: a node and a host of the pair at each of
// two sites, the third node at a third.
//
//	go run ./test/bench sites -round-trips 50ms,200ms
//
// The databases are PostgreSQL, each host and each node is a network namespace, and what leaves a site is delayed. The
// nodes have raft.profile wide. Every fault hits the site where the primary and the leader are.
package sites

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/poll"
)

// Run parses the flags of this mode and measures.
func Run(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("bench sites", flag.ExitOnError)
	var m measurement
	trips := flags.String("round-trips", "50ms,100ms,200ms", "round trips between any two sites, one after the other")
	flags.DurationVar(&m.third, "third", 0, "round trip from the third site to the others; 0: the same")
	profiles := flags.String("profiles", "default,patient", "timing profiles of the pair")
	flags.DurationVar(&m.quiet, "quiet", 2*time.Minute, "how long to observe the witness without faults")
	flags.IntVar(&m.runs, "runs", 3,
		"runs of each fault; three times as many for the loss of the leader alone")
	flags.StringVar(&m.programs, "programs", "", "directory of the programs to run; empty: those of this module are built")
	_ = flags.Parse(args) // exits on error
	m.profiles = strings.Split(*profiles, ",")
	for text := range strings.SplitSeq(*trips, ",") {
		trip, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Errorf("-round-trips: %w", err)
		}
		m.trips = append(m.trips, trip)
	}
	return m.runAll(ctx)
}

type measurement struct {
	trips    []time.Duration
	third    time.Duration
	profiles []string
	quiet    time.Duration
	runs     int
	programs string

	fleet *fleet.Lab
	pair  *fleet.Pair
	sites [3]fleet.Site
}

func (m *measurement) runAll(ctx context.Context) error {
	var err error
	m.fleet, err = fleet.StartLab(ctx, fleet.Spec{Options: fleet.Options{
		Engine: "postgres", Namespaces: true, Lines: true, RaftProfile: "wide",
		Programs: m.programs, Log: os.Stderr,
	}})
	if err != nil {
		return err
	}
	defer m.fleet.Close()
	m.pair = m.fleet.Pair
	for _, trip := range m.trips {
		if err := m.placeSites(trip); err != nil {
			return err
		}
		for _, profile := range m.profiles {
			if err := m.measure(ctx, trip, profile); err != nil {
				return fmt.Errorf("round trip %v, profile %s: %w\n%s", trip, profile, err, m.fleet.AllLogs(20))
			}
		}
	}
	return nil
}

// placeSites sets the round-trip time between the sites.
func (m *measurement) placeSites(trip time.Duration) error {
	away, third := trip/4, trip/4
	if m.third > 0 {
		third = m.third/2 - away
	}
	if third < 0 {
		return fmt.Errorf("-third %v: the third site cannot be nearer than half of %v to both others", m.third, trip)
	}
	n, h := m.fleet.Nodes, m.pair.Hosts
	m.sites = [3]fleet.Site{
		{Nodes: n[:1], Hosts: h[:1], Away: away}, {Nodes: n[1:2], Hosts: h[1:], Away: away}, {Nodes: n[2:], Away: third},
	}
	return m.fleet.Spread(m.sites[:]...)
}

// measure prints the results for one round-trip time and profile.
func (m *measurement) measure(ctx context.Context, trip time.Duration, profile string) error {
	if err := m.fleet.Command(ctx, "pair", "set", m.pair.Name, "--profile", profile); err != nil {
		return err
	}
	fmt.Printf("round trip %v, profile %s\n", trip, profile)
	if err := m.measureIdle(ctx); err != nil {
		return err
	}
	faults := []struct {
		what string
		runs int
		do   func(ctx context.Context, s sides) (time.Duration, error)
	}{
		{"leader killed, until another one answers", 3 * m.runs, m.loseLeader},
		{"primary's host lost, until the mirror takes a commit", m.runs, m.loseHost},
		{"primary's host and leader lost, until the mirror takes a commit", m.runs, m.loseSite},
		{"link between the pair's sites cut, leader at the mirror's site: write downtime", m.runs, m.loseLine},
	}
	for _, f := range faults {
		if f.runs == 0 {
			continue
		}
		var took []time.Duration
		for range f.runs {
			s, err := m.prepareRun(ctx)
			if err != nil {
				return err
			}
			one, err := f.do(ctx, s)
			if err != nil {
				return fmt.Errorf("%s: %w", f.what, err)
			}
			took = append(took, one)
		}
		slices.Sort(took)
		fmt.Printf("  %s: median %.2f s, longest %.2f s of %d\n", f.what, took[len(took)/2].Seconds(),
			took[len(took)-1].Seconds(), len(took))
	}
	return nil
}

// sides are the pair's hosts, and the leader, which is at the primary's site.
type sides struct {
	primary, mirror *fleet.Host
	leader          *fleet.Node
}

// prepareRun waits until the pair is armed, and transfers leadership to the primary's site.
func (m *measurement) prepareRun(ctx context.Context) (sides, error) {
	var s sides
	if _, err := m.fleet.WaitArmed(ctx, 2*time.Minute); err != nil {
		return s, err
	}
	var err error
	if s.primary, s.mirror, err = m.pair.Primary(); err != nil {
		return s, err
	}
	s.leader = m.fleet.Nodes[slices.Index(m.pair.Hosts[:], s.primary)]
	return s, cmp.Or(s.leader.Lead(ctx), clock.Sleep(ctx, 3*time.Second)) // agents find it, and get leases again
}

// measureIdle observes the witness without faults.
func (m *measurement) measureIdle(ctx context.Context) error {
	s, err := m.prepareRun(ctx)
	if err != nil {
		return err
	}
	before, err := s.leader.Status(ctx)
	if err != nil {
		return err
	}
	hosts := []*fleet.Host{s.primary, s.mirror}
	var begun []answers
	for _, h := range hosts {
		a, err := answersOf(h)
		if err != nil {
			return err
		}
		begun = append(begun, a)
	}
	if err := clock.Sleep(ctx, m.quiet); err != nil {
		return err
	}
	after, err := s.leader.Status(ctx)
	if err != nil {
		return err
	}
	fmt.Printf("  new leaders in %v: %d\n", m.quiet, after.GetTerm()-before.GetTerm())
	for i, where := range []string{"at the leader's site", "at the other site"} {
		now, err := answersOf(hosts[i])
		if err != nil {
			return err
		}
		fmt.Printf("  a heartbeat from the host %s is answered after %.0f ms (mean of %.0f)\n", where,
			1000*(now.seconds-begun[i].seconds)/(now.count-begun[i].count), now.count-begun[i].count)
	}
	return nil
}

func (m *measurement) loseLeader(ctx context.Context, s sides) (time.Duration, error) {
	s.leader.Kill()
	began := time.Now()
	err := poll.Every(ctx, 5*time.Millisecond, time.Minute, func() error {
		for _, n := range m.fleet.Nodes {
			if n == s.leader {
				continue
			}
			if now, err := n.Status(ctx); err == nil && now.GetLeader() == n.ID && now.GetReady() {
				return nil
			}
		}
		return errors.New("no leader was elected")
	})
	return time.Since(began), errors.Join(err, s.leader.Start())
}

func (m *measurement) loseHost(ctx context.Context, s sides) (time.Duration, error) {
	return m.killPrimary(ctx, s, func() {}, func() error { return nil })
}

func (m *measurement) loseSite(ctx context.Context, s sides) (time.Duration, error) {
	return m.killPrimary(ctx, s, s.leader.Kill, s.leader.Start)
}

// killPrimary cuts the power of the primary's host, and injects another fault at the same time.
func (m *measurement) killPrimary(ctx context.Context, s sides, also func(), undo func() error) (time.Duration, error) {
	clients, err := m.pair.Run(ctx, s.primary, m.pair.PlainWriters())
	if err != nil {
		return 0, err
	}
	defer clients.Stop()
	if err := clock.Sleep(ctx, 2*time.Second); err != nil {
		return 0, err
	}
	began := time.Now()
	also()
	s.primary.Kill()
	at, err := clients.WaitCommit(ctx, s.mirror, began)
	if err := errors.Join(err, undo(), s.primary.Start()); err != nil {
		return 0, err
	}
	return at.Sub(began), checkRun(ctx, clients, s.mirror)
}

// checkRun judges a run by the primary's copy, because a distant mirror may need minutes to rejoin.
func checkRun(ctx context.Context, clients *fleet.Clients, primary *fleet.Host) error {
	return cmp.Or(clock.Sleep(ctx, time.Second), clients.Check(ctx, primary).Err()) // Distant sites commit slowly.
}

// loseLine cuts the pair's sites from each other. Both reach the third, and the primary must keep running.
func (m *measurement) loseLine(ctx context.Context, s sides) (time.Duration, error) {
	there := m.fleet.Nodes[slices.Index(m.pair.Hosts[:], s.mirror)]
	if err := m.fleet.Command(ctx, "node", "transfer", "--to", there.ID); err != nil {
		return 0, err
	}
	clients, err := m.pair.Run(ctx, s.primary, m.pair.PlainWriters())
	if err != nil {
		return 0, err
	}
	defer clients.Stop()
	if err := clock.Sleep(ctx, 3*time.Second); err != nil {
		return 0, err
	}
	began := time.Now()
	err = m.sites[0].Cut(m.sites[1])
	_ = clock.Sleep(ctx, 20*time.Second)
	pause := clients.Gap(began, time.Now())
	serves, _, unserved := m.pair.Primary()
	if err := errors.Join(err, unserved, m.sites[0].Restore(m.sites[1])); err != nil {
		return 0, err
	}
	if serves != s.primary {
		return 0, fmt.Errorf("%s has taken over", serves.Name)
	}
	return pause, checkRun(ctx, clients, s.primary)
}

// answers holds the sum and count of an agent's heartbeat latencies.
type answers struct{ seconds, count float64 }

func answersOf(h *fleet.Host) (answers, error) {
	var a answers
	text, err := h.Metrics()
	if err != nil {
		return a, err
	}
	const name = "witness_agent_answer_seconds"
	for line := range strings.Lines(text) {
		_, _ = fmt.Sscanf(line, name+"_sum %g", &a.seconds)
		_, _ = fmt.Sscanf(line, name+"_count %g", &a.count)
	}
	if a.count == 0 {
		return a, fmt.Errorf("the agent of %s has had no answers: its metrics have no %s", h.Name, name)
	}
	return a, nil
}
