package manifest

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/witnessd/witnessd/internal/protocol/timing"
	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// policy is a pair's policy in a comparable form, with all defaults filled in.
type policy struct {
	timing.Timeouts
	strict, leaveSick       bool
	sites, prefer, failback string
	disposableTables        string
	drills                  drills
}

// defaultPolicy returns the policy of a new pair.
func defaultPolicy() policy {
	p := toPolicy(nil)
	_ = p.setProfile("default") // That profile exists.
	return p
}

func toPolicy(m *witnessv1.Policy) policy {
	p := policy{
		Timeouts: timing.Timeouts{
			Heartbeat: m.GetHeartbeat().AsDuration(), Lease: m.GetLease().AsDuration(), Guard: m.GetGuard().AsDuration(),
			MirrorTimeout: m.GetMirrorTimeout().AsDuration(), ReleaseTimeout: m.GetReleaseTimeout().AsDuration(),
			PromoteTimeout: m.GetPromoteTimeout().AsDuration(), SiteLimit: m.GetSiteFailover().AsDuration(),
			RTO:              cmp.Or(m.GetRto().AsDuration(), timing.DefaultTarget),
			RPO:              cmp.Or(m.GetRpo().AsDuration(), timing.DefaultTarget),
			SpareAfter:       cmp.Or(m.GetSpareAfter().AsDuration(), timing.DefaultSpareAfter),
			MirrorLagTimeout: cmp.Or(m.GetMirrorLagTimeout().AsDuration(), timing.DefaultMirrorLagTimeout),
		},
		strict: m.GetStrict(), sites: m.GetSites(), prefer: m.GetPreferredPrimary(),
		failback: normalizeWindow(m.GetFailbackWindow()), leaveSick: m.GetLeaveSick(),
		disposableTables: m.GetDisposableTables(),
	}
	if w := m.GetDrills(); w.GetDay() != 0 {
		p.drills = drills{w.GetDay(), w.GetFrom(), w.GetTo(), w.GetDegree() == witnessv1.DrillDegree_DRILL_DEGREE_PLUG}
	}
	return p
}

// encodeDifference returns only the fields that differ. Sending the others is not harmless: an empty sites makes a
// pair forget the sites that it has left, and older nodes refuse fields that they cannot store.
func encodeDifference(from, to policy) *witnessv1.Policy {
	duration := func(a, b time.Duration) *durationpb.Duration {
		if a == b {
			return nil
		}
		return durationpb.New(b)
	}
	m := &witnessv1.Policy{
		Heartbeat:        duration(from.Heartbeat, to.Heartbeat),
		Lease:            duration(from.Lease, to.Lease),
		Guard:            duration(from.Guard, to.Guard),
		MirrorTimeout:    duration(from.MirrorTimeout, to.MirrorTimeout),
		MirrorLagTimeout: duration(from.MirrorLagTimeout, to.MirrorLagTimeout),
		ReleaseTimeout:   duration(from.ReleaseTimeout, to.ReleaseTimeout),
		PromoteTimeout:   duration(from.PromoteTimeout, to.PromoteTimeout),
		Rto:              duration(from.RTO, to.RTO),
		Rpo:              duration(from.RPO, to.RPO),
		SpareAfter:       duration(from.SpareAfter, to.SpareAfter),
		SiteFailover:     duration(from.SiteLimit, to.SiteLimit),
		Strict:           ifChanged(from.strict, to.strict),
		LeaveSick:        ifChanged(from.leaveSick, to.leaveSick),
		Sites:            ifChanged(from.sites, to.sites),
		PreferredPrimary: ifChanged(from.prefer, to.prefer),
		FailbackWindow:   ifChanged(from.failback, to.failback),
		DisposableTables: ifChanged(from.disposableTables, to.disposableTables),
	}
	if d := to.drills; d != from.drills {
		m.Drills = &witnessv1.DrillWindow{Day: d.day, From: d.from, To: d.to}
		if d.pullPlug {
			m.Drills.Degree = witnessv1.DrillDegree_DRILL_DEGREE_PLUG
		} else if d.day != 0 {
			m.Drills.Degree = witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER
		}
	}
	return m
}

func ifChanged[T comparable](from, to T) *T {
	if from == to {
		return nil
	}
	return &to
}

// diffPolicy lists the keys that differ. A profile stands for its timeouts.
func diffPolicy(from, to policy) (changes []Change) {
	if was, is := from.findProfile(), to.findProfile(); was != is && from.setProfile(is) == nil {
		changes = append(changes, Change{Key: "policy.profile", From: was, To: is})
	}
	before := from.keys()
	for i, k := range to.keys() {
		if was, is := before[i].get(), k.get(); was != is && k.name != "profile" {
			changes = append(changes, Change{Key: "policy." + k.name, From: was, To: is})
		}
	}
	return changes
}

// overridePolicy returns base with the keys that the pair, or else the defaults of its file, set.
func (p *Pair) overridePolicy(base policy) policy {
	for _, k := range base.keys() {
		if text := cmp.Or(p.Policy[k.name], p.defaultPolicy[k.name]); text != nil {
			_ = k.set(*text) // Parse has checked it.
		}
	}
	if base.prefer == "" && p.Policy["failback"] == nil {
		base.failback = "" // as the witness does
	}
	return base
}

func (p *planner) planPolicy() {
	from := toPolicy(p.live.GetPolicy())
	to := p.Pair.overridePolicy(from)
	p.noteIdleKeys(to)
	if to == from {
		return
	}
	p.checkPolicy(from, to)
	step := p.addStep("policy", &witnessv1.SetPolicyRequest{
		Pair: p.live.GetId(), Policy: encodeDifference(from, to), ExpectedRevision: p.live.GetRevision(), By: p.By,
	}, diffPolicy(from, to)...)
	switch {
	case step.WaitsFor != "":
	case to.strict && !from.strict && !view.CaughtUp(p.live, p.live.GetMirror()):
		step.WaitsFor = "the mirror to replicate, because strict would stop all commits until then"
	case ((to.sites != from.sites && to.sites != "") || (to.SiteLimit > 0 && from.SiteLimit == 0)) && !p.knowsSites():
		step.WaitsFor = "all hosts to report their sites"
	}
	if to.failback != "" && to.prefer != p.live.GetPrimary() {
		p.notef("the witness will switch over to %s in the failback window, %s UTC", to.prefer, to.failback)
	}
}

// noteIdleKeys names the keys that ask for something which the resulting policy lacks, because it needs another key.
func (p *planner) noteIdleKeys(result policy) {
	needs := map[string]string{"failback": "prefer", "drill_degree": "drill_window"}
	asked := policy{drills: drills{day: 1}}
	got := result.keys()
	for i, k := range asked.keys() {
		text := cmp.Or(p.Pair.Policy[k.name], p.Pair.defaultPolicy[k.name])
		if needs[k.name] != "" && text != nil && k.set(*text) == nil && k.get() != got[i].get() {
			p.notef("%s has no effect without %s", k.name, needs[k.name])
		}
	}
}

func (p *planner) checkPolicy(from, to policy) {
	for _, text := range to.Validate() {
		p.refusef("policy", "%s", text)
	}
	stays := p.Pair.hasHost(to.prefer) || (p.Pair.Replicas == nil && findMember(p.live, to.prefer) != nil)
	if to.prefer != from.prefer && to.prefer != "" && !stays {
		p.refusef("policy.prefer", "%s is not one of its hosts", to.prefer)
	}
	if to.failback != "" && to.prefer == "" {
		p.refusef("policy.failback", "failback needs prefer, the host to switch back to")
	}
	if to.sites == from.sites || to.sites == "" || !p.knowsSites() {
		return
	}
	for site := range strings.SplitSeq(to.sites, ",") {
		isThere := func(m *witnessv1.Member) bool { return slices.Contains(m.GetPlace(), "site="+site) }
		if !slices.ContainsFunc(listMembers(p.live), isThere) {
			p.refusef("policy.sites", "none of its hosts is in site %s; see place.site in the agents' configuration", site)
		}
	}
}

// knowsSites reports whether all hosts of the file have announced themselves.
func (p *planner) knowsSites() bool {
	return !slices.ContainsFunc(p.Pair.listHosts(), func(h host) bool {
		return findMember(p.live, h.name).GetServiceAddress() == ""
	})
}
