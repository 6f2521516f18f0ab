package manifest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Options describes who applies the files, and how.
type Options struct {
	By     string            // recorded in the history
	User   identity.Identity // zero: unknown, so only the witness checks permissions
	Prune  bool              // replicas may be removed
	DryRun bool              // no step will run, so none needs a permission
}

// Change is one difference, for display. From is empty for an addition, and To for a removal.
type Change struct {
	Key  string `json:"key"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// String returns a line of the diff.
func (c Change) String() string {
	switch {
	case c.From == "":
		return "+ " + c.Key + ": " + c.To
	case c.To == "":
		return "- " + c.Key + ": " + c.From
	}
	return "~ " + c.Key + ": " + c.From + " -> " + c.To
}

// Step is one API call.
type Step struct {
	Request  proto.Message
	Changes  []Change
	Position string // FILE:LINE
	WaitsFor string // what must happen before the call; empty: nothing
}

// Plan is what one pair needs. Requests are bound to the revision that was read, so only the first step can run; the
// caller then plans again.
type Plan struct {
	Pair     *Pair
	Name     string
	Position string // FILE:LINE
	Steps    []Step
	Notes    []string // worth knowing, but not drift
}

// PlanAll plans every wanted pair. live holds the witness's pairs by name. If there is a problem, no step may run.
func PlanAll(wanted []*Pair, live map[string]*witnessv1.Pair, o Options) (plans []Plan, problems Problems) {
	for _, want := range wanted {
		plan, found := PlanPair(want, live[want.Name], o)
		plans = append(plans, plan)
		problems = append(problems, found...)
	}
	return plans, append(problems, findSharedInstances(wanted, live)...)
}

// findSharedInstances reports the instances that would join a pair although they belong to another.
func findSharedInstances(wanted []*Pair, live map[string]*witnessv1.Pair) (problems Problems) {
	type instance struct{ host, name string }
	owners := map[instance]string{}
	for name, p := range live {
		for _, m := range listMembers(p) {
			owners[instance{m.GetHost(), m.GetInstance()}] = name
		}
	}
	for _, want := range wanted {
		for _, h := range want.listHosts() {
			switch i := (instance{h.name, cmp.Or(h.instance, defaultInstance)}); {
			case findMember(live[want.Name], h.name) != nil:
			case owners[i] != "":
				problems.addf(want.source, h.key, "%s: instance %s on %s belongs to pair %s; name another as %[3]s=INSTANCE",
					want.Name, i.name, i.host, owners[i])
			default:
				owners[i] = want.Name
			}
		}
	}
	return problems
}

// planner builds the plan of one pair.
type planner struct {
	Plan
	Options
	live     *witnessv1.Pair // for a missing pair: as its creation would leave it
	problems Problems
}

// PlanPair plans one pair. live is nil if the witness does not have it.
func PlanPair(want *Pair, live *witnessv1.Pair, o Options) (Plan, Problems) {
	p := &planner{Plan: Plan{Pair: want, Name: want.Name, Position: want.source.locate("name")}, Options: o, live: live}
	switch {
	case live != nil:
		p.checkRoles()
	case len(o.User.Labels) > 0:
		p.refusef("name", "it does not exist, or %s may not see it; only an admin without labels can create pairs", o.User)
		return p.Plan, p.problems
	default:
		p.planCreation()
	}
	p.planLabels()
	p.planShared()
	p.planReplicas()
	p.planPolicy() // It may name a new replica or its site, or stop depending on one that is removed.
	p.planRemovals()
	if len(p.Steps) > 0 && !o.DryRun && !o.User.IsZero() && o.User.Role != identity.Admin {
		p.refusef("name", "it differs, and %s may not change it; use --dry-run, or an admin's certificate", o.User)
	}
	return p.Plan, p.problems
}

func (p *planner) refusef(key, format string, args ...any) {
	p.problems.addf(p.Pair.source, key, "%s: %s", p.Name, fmt.Sprintf(format, args...))
}

func (p *planner) notef(format string, args ...any) {
	p.Notes = append(p.Notes, fmt.Sprintf(format, args...))
}

// addStep appends a step that needs an operational pair. The result is valid until the next call.
func (p *planner) addStep(key string, request proto.Message, changes ...Change) *Step {
	step := Step{Request: request, Changes: changes, Position: p.Pair.source.locate(key)}
	if p.live.GetStage() != witnessv1.Stage_STAGE_READY {
		step.WaitsFor = "the pair to become operational"
	}
	p.Steps = append(p.Steps, step)
	return &p.Steps[len(p.Steps)-1]
}

// requireFullAdmin refuses what the witness denies to a certificate that is limited by labels.
func (p *planner) requireFullAdmin(key, action string) {
	if len(p.User.Labels) > 0 && !p.DryRun {
		p.refusef(key, "%s may not %s; that needs an admin without labels", p.User, action)
	}
}

func (p *planner) planCreation() {
	hosts := p.Pair.listHosts()
	primary := p.Pair.InitialPrimary
	if primary == "" { // The order of hosts is no evidence: a failover may have happened since it was written.
		p.refusef("name", "it does not exist; to create it, add initial_primary with the host that has the data now")
	}
	full := p.Pair.overridePolicy(defaultPolicy())
	initial := policy{Timeouts: full.Timeouts, drills: full.drills} // The witness accepts the rest only later.
	initial.SiteLimit = 0
	if initial == full { // Otherwise planPolicy checks it.
		p.checkPolicy(initial, full)
	}
	members := []*witnessv1.Member{hosts[0].toMember(), hosts[1].toMember()}
	changes := []Change{{Key: "hosts", To: strings.Join(p.Pair.Hosts, ", ")}, {Key: "initial_primary", To: primary}}
	for _, c := range diffPolicy(defaultPolicy(), initial) {
		changes = append(changes, Change{Key: c.Key, To: c.To})
	}
	p.addStep("name", &witnessv1.CreatePairRequest{
		Name: p.Name, Members: members, Primary: primary, Policy: encodeDifference(defaultPolicy(), initial), By: p.By,
	}, changes...).WaitsFor = ""
	p.live = &witnessv1.Pair{Members: members, Primary: primary, Policy: encodeDifference(policy{}, initial)}
}

func (p *planner) planLabels() {
	from := slices.Compact(slices.Sorted(slices.Values(p.live.GetLabels())))
	to := p.Pair.listLabels()
	if p.Pair.Labels == nil || slices.Equal(from, to) {
		return
	}
	p.requireFullAdmin("labels", "change labels")
	p.addStep("labels", &witnessv1.SetLabelsRequest{Pair: p.live.GetId(), Labels: to, By: p.By},
		Change{Key: "labels", From: strings.Join(from, ", "), To: strings.Join(to, ", ")}).WaitsFor = ""
}
