package lab

import (
	"context"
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
	l, err := createLab(ctx, layout.Spec(opts))
	if err != nil {
		return nil, err
	}
	return &TwoSites{l.Fleet, l.Pair, l.Sites["north"], l.Sites["south"], l.Sites["third"]}, nil
}

// Spec returns the specification of [TwoSites].
func (l Layout) Spec(opts Options) Spec {
	opts.NodeSites = []string{"north", "south", "third"}
	if opts.Namespaces {
		opts.Lines, opts.RaftProfile = true, "wide"
	}
	hosts := []HostSpec{
		{Name: "north1", Site: "north"}, {Name: "north2", Site: "north"},
		{Name: "south1", Site: "south", Spare: true}, {Name: "south2", Site: "south", Spare: true},
	}
	if l.LocalSpare {
		hosts = slices.Insert(hosts, 2, HostSpec{Name: "north3", Site: "north", Spare: true})
		if l.SpareDisk {
			hosts[2].OwnDisk = DataDir
		}
	}
	return Spec{
		Options: opts, Hosts: hosts, Packaged: !l.NoWatchdog, RoundTrip: SiteRoundTrip,
		// pg_rewind copies all of pg_wal, which takes minutes through the cables of a busy machine.
		Setup: Setup{Settings: l.Settings, SmallSegments: true},
	}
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
func (t *TwoSites) Host(name string) *Host { return t.Fleet.Host(name) }

// SitesOf returns a host's site and the other site that has hosts.
func (t *TwoSites) SitesOf(h *Host) (own, other Site) {
	if slices.Contains(t.North.Hosts, h) {
		return t.North, t.South
	}
	return t.South, t.North
}
