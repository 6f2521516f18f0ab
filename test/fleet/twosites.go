package fleet

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// SiteRoundTrip is the round-trip time between any two sites of [TwoSites] in namespaces.
const SiteRoundTrip = 40 * time.Millisecond

// TwoSites is a fleet with one pair, named sales. Its primary north1 and its mirror north2 are in one site, and the
// spares south1 and south2 in another. Each site has a witness node, and a third site has the last one.
//
// In namespaces, the agents are supervised as by the packaged systemd unit.
type TwoSites struct {
	*Fleet
	Pair                *Pair
	North, South, Third Site
}

// Layout varies the hosts of [TwoSites].
type Layout struct {
	LocalSpare bool // adds the spare north3
	SpareDisk  bool // north3 has a disk of its own, for FillDisk
	NoWatchdog bool // a frozen agent stays frozen
	// Settings go into postgresql.conf. Other engines ignore them.
	Settings map[string]string
}

// unitWatchdog is WatchdogSec of the packaged unit.
const unitWatchdog = 2 * time.Second

// StartTwoSites starts all machines and creates the pair. The spares' agents run, but adding them to the pair is left
// to the caller.
func StartTwoSites(ctx context.Context, opts Options, layout Layout) (*TwoSites, error) {
	opts.NodeSites = []string{"north", "south", "third"}
	if opts.Namespaces {
		opts.Lines, opts.RaftProfile = true, "wide"
	}
	f, err := Start(ctx, opts)
	if err != nil {
		return nil, err
	}
	t := &TwoSites{Fleet: f}
	if err = t.createHosts(layout); err == nil {
		err = f.startHosts(ctx, t.Pair)
	}
	if err == nil {
		err = f.createPair(ctx, t.Pair)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return t, nil
}

func (t *TwoSites) createHosts(layout Layout) error {
	counts := []int{2, 2, 0}
	if layout.LocalSpare {
		counts[0]++
	}
	for i, site := range []*Site{&t.North, &t.South, &t.Third} {
		*site = Site{Nodes: t.Nodes[i : i+1], Away: SiteRoundTrip / 4}
		for n := range counts[i] {
			// pg_rewind copies all of pg_wal, which takes minutes through the cables of a busy machine.
			made := Setup{Site: t.opts.NodeSites[i], Settings: layout.Settings, SmallSegments: true}
			if n == 2 && layout.SpareDisk {
				made.OwnDisk = DataDir
			}
			h, err := t.newHost(fmt.Sprint(made.Site, n+1), made)
			if err != nil {
				return err
			}
			if !layout.NoWatchdog {
				h.Supervision = Supervision{Watchdog: unitWatchdog, AtEnd: AtEnd()}
			}
			site.Hosts = append(site.Hosts, h)
		}
	}
	t.Pair = &Pair{Name: "sales", Hosts: [2]*Host(t.hosts), replicas: new(slices.Clone(t.hosts[2:]))}
	t.Pairs = append(t.Pairs, t.Pair)
	return nil
}

// SpreadSites puts the sites [SiteRoundTrip] apart, unless they are on loopback. The first clones are much faster
// before that.
func (t *TwoSites) SpreadSites() error {
	if t.network == nil {
		return nil
	}
	return t.Spread(t.North, t.South, t.Third)
}

// Host returns the host with that name, or nil.
func (t *TwoSites) Host(name string) *Host {
	for _, h := range t.hosts {
		if h.Name == name {
			return h
		}
	}
	return nil
}

// SitesOf returns a host's site and the other site that has hosts.
func (t *TwoSites) SitesOf(h *Host) (own, other Site) {
	if slices.Contains(t.North.Hosts, h) {
		return t.North, t.South
	}
	return t.South, t.North
}
