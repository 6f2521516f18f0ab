package lab

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/testenv"
)

// PairName is the name of a [Lab]'s pair, as in the manual.
const PairName = "sales"

// waitTimeout ends a wait that would otherwise hang. It allows for a busy machine.
const waitTimeout = 3 * time.Minute

// Spec describes a witness with one pair. Only Engine is required.
type Spec struct {
	// Options has the engine, the nodes and their sites, the routing, the machines' hardware and the default release.
	Options
	// Version is an installed or unpacked version of the database, such as 17 or 11.8; "": the one under test.
	Version string
	// Hosts lists the primary, the mirror and the replicas; nil: db1 and db2.
	Hosts []HostSpec
	// Setup is how the database is laid out on every host.
	Setup Setup
	// Packaged supervises the agents as the packaged systemd unit does. It has no effect without namespaces.
	Packaged bool
	// RoundTrip is the time between any two sites, once the first clones are made. It needs Lines.
	RoundTrip time.Duration
	// Policy holds arguments of `witnessctl pair set`.
	Policy []string
	// Releases holds the first calls of [Fleet.SetPrograms].
	Releases map[string]string
	// Unmanaged leaves the hosts empty, starts no agent and creates no pair.
	Unmanaged bool
}

// HostSpec describes one host. A replica is a read replica, unless it is a spare or delayed.
type HostSpec struct {
	Name, Site string
	Spare      bool
	Delay      time.Duration
	Unlisted   bool      // its agent runs, but `replica add` is left to the scenario
	OwnDisk    Directory // overrides that of [Spec.Setup]
}

// Lab is a running [Spec].
type Lab struct {
	*Fleet
	Spec  Spec
	Pair  *Pair
	Sites map[string]Site // by name
}

// StartLab returns a lab whose pair has its replicas and its policy, and is healthy.
func StartLab(ctx context.Context, spec Spec) (*Lab, error) {
	l, err := createLab(ctx, spec)
	if err != nil || spec.Unmanaged {
		return l, err
	}
	if err := l.completePair(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("start the lab: %w%s", err, l.AllLogs(10)), l.Finish())
	}
	return l, nil
}

// createLab starts all machines and creates the pair, without waiting for it.
func createLab(ctx context.Context, spec Spec) (*Lab, error) {
	if spec.Hosts == nil {
		spec.Hosts = []HostSpec{{Name: "db1"}, {Name: "db2"}}
	}
	if len(spec.Hosts) < 2 {
		return nil, errors.New("Spec.Hosts needs a primary and a mirror")
	}
	f, err := startFleet(ctx, spec)
	if err != nil {
		return nil, err
	}
	l := &Lab{Fleet: f, Spec: spec, Pair: &Pair{Name: PairName}, Sites: map[string]Site{}}
	if err = f.addHosts(l.Pair, spec); err == nil && !spec.Unmanaged {
		l.Pair.Hosts[0].useCache = true
		err = f.startPair(ctx, l.Pair)
	}
	if err != nil {
		return nil, errors.Join(err, f.Finish())
	}
	join := func(name string, nodes []*Node, hosts ...*Host) {
		if s := l.Sites[name]; name != "" {
			l.Sites[name] = Site{append(s.Nodes, nodes...), append(s.Hosts, hosts...), spec.RoundTrip / 4}
		}
	}
	for i := range min(len(spec.NodeSites), len(f.Nodes)) {
		join(spec.NodeSites[i], f.Nodes[i:i+1])
	}
	for _, h := range l.Pair.AllHosts() {
		join(h.Made.Site, nil, h)
	}
	return l, nil
}

func (l *Lab) completePair(ctx context.Context) error {
	l.opts.Pairs = append(slices.Clone(l.opts.Pairs), PairName)
	if _, err := l.WaitArmed(ctx, waitTimeout); err != nil {
		return err
	}
	for _, h := range l.Spec.Hosts[2:] {
		if h.Unlisted {
			continue
		}
		err := l.Command(ctx, "replica", "add", PairName, "--host", h.Name+"=db", fmt.Sprint("--spare=", h.Spare),
			"--delay", h.Delay.String())
		if err != nil {
			return err
		}
	}
	_, err := l.WaitHealthy(ctx, waitTimeout)
	if err == nil && l.Spec.Lines && l.Spec.RoundTrip > 0 {
		err = l.Spread(slices.Collect(maps.Values(l.Sites))...)
	}
	if err != nil || len(l.Spec.Policy) == 0 {
		return err
	}
	if err = l.Command(ctx, append([]string{"pair", "set", PairName}, l.Spec.Policy...)...); err == nil {
		_, err = l.WaitHealthy(ctx, waitTimeout)
	}
	return err
}

// WaitHealthy waits until [CheckHealth] accepts the pair, and returns its last state.
func (l *Lab) WaitHealthy(ctx context.Context, timeout time.Duration) (p *witnessv1.Pair, err error) {
	err = testenv.Poll(ctx, timeout, func() (err error) {
		if p, err = l.Get(ctx, PairName); err != nil {
			return err
		}
		return CheckHealth(p)
	})
	return p, err
}

// hasMemberInEverySite reports whether primary and mirror are in different sites, and no replica is in a third.
// No site is then left to fail over to.
func hasMemberInEverySite(p *witnessv1.Pair) bool {
	sites := map[string]bool{}
	for _, m := range p.GetMembers() {
		sites[protocol.SiteOf(m)] = true
	}
	for _, r := range p.GetReplicas() {
		if !sites[protocol.SiteOf(r.GetReplica().GetMember())] {
			return false
		}
	}
	return len(sites) == 2
}

// CheckHealth returns nil if all replicas replicate, and the pair is ready for every failover that its policy allows.
func CheckHealth(p *witnessv1.Pair) error {
	for _, r := range p.GetReplicas() {
		if !r.GetReplicating() || r.GetReplica().GetSpare() && !r.GetUsable() {
			return fmt.Errorf("replica %s has not caught up", r.GetReplica().GetMember().GetHost())
		}
	}
	switch {
	case p.GetProcedure() != nil:
		return fmt.Errorf("an operation is running: %v", p.GetProcedure())
	case p.GetPause() != nil: // a paused pair is never armed
	case !Armed(p):
		return fmt.Errorf("the pair is not armed: right %v, %s", p.GetRight(), p.GetFailoverBlocked().GetDetail())
	case !p.GetSiteFailoverReady() && p.GetPolicy().GetSiteFailover().AsDuration() > 0 && !hasMemberInEverySite(p):
		return fmt.Errorf("the pair is not ready for a site failover: %v", p.GetSiteFailoverBlocked())
	}
	return nil
}
