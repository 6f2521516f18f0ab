package ledger

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Campaigns returns all retained campaigns, oldest first. The caller must not modify them.
func (l *Ledger) Campaigns() []campaign.Campaign {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.state.currentCampaigns()
}

// Drain returns the campaign that has drained a host, or false if the host is not drained.
func (l *Ledger) Drain(host pair.HostID) (campaign.Campaign, bool) {
	if !l.drains.Load() {
		return campaign.Campaign{}, false
	}
	l.mu.RLock()
	defer l.mu.RUnlock()
	c, drained := l.state.drained[host]
	return c, drained
}

// EncodeStartCampaign returns the log entry that begins a campaign.
func EncodeStartCampaign(c campaign.Campaign) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_StartCampaign{StartCampaign: fromCampaign(c)}})
}

// EncodePlan is EncodeStartCampaign in its shortest form. It also returns how many steps the entry lists: those that
// restart replicas follow from the records, and would not fit for a large fleet.
func EncodePlan(c campaign.Campaign) (entry []byte, steps int) {
	if c.Kind != campaign.Restart {
		return EncodeStartCampaign(c), len(c.Steps)
	}
	c.Steps = slices.DeleteFunc(slices.Clone(c.Steps), func(s campaign.Step) bool { return s.Replica })
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_StartRestart{StartRestart: fromCampaign(c)}}), len(c.Steps)
}

// EncodeStepCampaign returns the log entry that updates a step other than a pair's procedure.
func EncodeStepCampaign(id string, step campaign.Step) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_StepCampaign{
		StepCampaign: &logv1.StepCampaign{Id: id, Step: fromCampaignStep(step)},
	}})
}

// EncodeEndCampaign returns the log entry that ends a campaign. left lists the steps that could not be started.
func EncodeEndCampaign(id string, o campaign.Outcome, left []campaign.Step) []byte {
	return encodeEntry(&logv1.Entry{Body: &logv1.Entry_EndCampaign{EndCampaign: &logv1.EndCampaign{
		Id: id, Outcome: fromCampaignOutcome(&o), Left: fromCampaignSteps(left),
	}}})
}

func (s *state) startCampaign(c campaign.Campaign) (Result, []*Change) {
	s.flushSteps()
	kept := campaign.Prune(s.campaigns, func(id pair.ID) bool {
		e := s.pairs[id]
		return e != nil && e.record.Stage != pair.StageRemoved
	})
	switch {
	case c.Kind < campaign.Drain || c.Kind > campaign.Switchover || c.ID == "" || c.AtOnce < 1,
		c.Kind == campaign.SiteFailover && c.SiteOff == "", s.findCampaign(c.ID) >= 0:
		return Result{Refusal: &pair.Refusal{Reason: pair.ReasonBadSpec, Detail: "the campaign is not valid"}}, nil
	case len(kept) >= campaign.MaxRetained && c.Kind != campaign.Undrain && c.Kind != campaign.SiteFailover:
		return Result{Refusal: &pair.Refusal{Reason: campaign.ReasonTooMany,
			Detail: fmt.Sprintf("too many campaigns are retained (%d)",
				len(kept)), Do: "undrain hosts that have been drained for a " +
				"long time"}}, nil
	}
	if bad := cmp.Or(c.Conflict(kept), c.CheckScheduleLimit(kept)); bad != nil {
		return Result{Refusal: bad}, nil
	}
	s.campaigns = append(slices.Clip(kept), c)
	s.drained = campaign.Drained(s.campaigns)
	return Result{}, s.appendCampaignEvent(c, pair.FactCampaignStarted, c.Started, c.DescribeStart())
}

func (s *state) startRestart(c campaign.Campaign) (Result, []*Change) {
	var steps []campaign.Step
	for _, step := range c.Steps {
		if e := s.pairs[step.Pair]; e != nil {
			steps = append(steps, campaign.PlanReplicaRestarts(e.record)...)
		}
		steps = append(steps, step)
	}
	c.Steps = steps
	return s.startCampaign(c)
}

func (s *state) moveCampaign(id string, step campaign.Step) Result {
	i, refusal := s.findRunningCampaign(id)
	switch {
	case refusal != nil:
	case s.campaigns[i].Kind == campaign.SiteFailover:
		s.queueStep(id, step)
	default:
		s.putCampaign(i, s.campaigns[i].Move(step))
		s.drained = campaign.Drained(s.campaigns)
	}
	return Result{Refusal: refusal}
}

func (s *state) endCampaign(id string, o campaign.Outcome, left []campaign.Step) (Result, []*Change) {
	i, refusal := s.findRunningCampaign(id)
	if refusal != nil {
		return Result{Refusal: refusal}, nil
	}
	s.flushSteps()
	s.putCampaign(i, s.campaigns[i].End(o, left))
	s.drained = campaign.Drained(s.campaigns)
	kind := pair.FactCampaignFailed
	if o.Done {
		kind = pair.FactCampaignDone
	}
	return Result{}, s.appendCampaignEvent(s.campaigns[i], kind, o.Ended, o.Detail)
}

// findRunningCampaign returns the index of a campaign, or a refusal if it is unknown or has ended.
func (s *state) findRunningCampaign(id string) (int, *pair.Refusal) {
	i := s.findCampaign(id)
	switch {
	case i < 0:
		return i, &pair.Refusal{Reason: campaign.ReasonUnknown, Detail: fmt.Sprintf("there is no campaign %s", id),
			Do: "see witnessctl fleet list"}
	case !s.campaigns[i].UnderWay():
		return i, &pair.Refusal{Reason: campaign.ReasonEnded, Detail: fmt.Sprintf("campaign %s has ended", id)}
	}
	return i, nil
}

func (s *state) findCampaign(id string) int {
	return slices.IndexFunc(s.campaigns, func(c campaign.Campaign) bool { return c.ID == id })
}

// putCampaign replaces a campaign. It copies the slice, which readers and snapshots may still hold.
func (s *state) putCampaign(i int, c campaign.Campaign) {
	s.campaigns = slices.Clone(s.campaigns)
	s.campaigns[i] = c
}

// checkCampaignRunning refuses a step whose campaign was stopped while the step was being proposed.
func (s *state) checkCampaignRunning(b pair.Body) *pair.Refusal {
	start, ok := b.(pair.StartProcedure)
	if !ok || start.Procedure.Campaign == "" {
		return nil
	}
	_, refusal := s.findRunningCampaign(start.Procedure.Campaign)
	return refusal
}

// updateCampaignStep records the start or the end of a pair's procedure in the campaign that it belongs to.
func (s *state) updateCampaignStep(before, after pair.Record) {
	p := before.Procedure
	if p == nil {
		p = after.Procedure
	}
	if p == nil || p.Campaign == "" {
		return
	}
	switch i := s.findCampaign(p.Campaign); {
	case i < 0:
	case s.campaigns[i].Kind == campaign.SiteFailover:
		if step, changed := s.campaigns[i].FollowSite(before, after); changed {
			s.queueStep(p.Campaign, step)
		}
	default:
		s.putCampaign(i, s.campaigns[i].Follow(before, after))
	}
}

// appendCampaignEvent adds an event that belongs to no pair.
func (s *state) appendCampaignEvent(c campaign.Campaign, kind pair.FactKind, at int64, why string) []*Change {
	f := pair.Fact{Kind: kind, Cause: c.Title(), Procedure: c.ID, By: c.By}
	if why != "" {
		f.Cause += ": " + why
	}
	return []*Change{{Events: []Event{*s.history.append(s.chainEnabled(), at, f, AuditDetails{})}}}
}

func (s *state) loadCampaign(m *logv1.Campaign) error {
	var d decoder
	c := d.decodeCampaign(m)
	if d.err != nil {
		return fmt.Errorf("campaign %s: %w: %s", m.GetId(), d.err, upgradeHint)
	}
	if s.findCampaign(c.ID) >= 0 {
		return fmt.Errorf("campaign %s appears twice", c.ID)
	}
	s.campaigns = append(s.campaigns, c)
	s.drained = campaign.Drained(s.campaigns)
	return nil
}

// synchronousDrain is stored as the program of a drain with KeepSynchronous. Nodes of earlier releases preserve that
// field, whereas a new one would change what a drain does until the last node is upgraded.
const synchronousDrain = "(synchronous)"

func fromCampaign(c campaign.Campaign) *logv1.Campaign {
	m := &logv1.Campaign{
		Id: c.ID, Kind: fromEnum[logv1.CampaignKind](c.Kind, logv1.CampaignKind_name), Place: c.Place, Program: c.Program,
		AtOnce: uint64(c.AtOnce), By: c.By, Reason: c.Reason, StartedMs: c.Started, Steps: fromCampaignSteps(c.Steps),
		Outcome: fromCampaignOutcome(c.Outcome), To: c.To, SiteOff: c.SiteOff, AtMs: c.At,
		AcceptDiscard: c.AcceptDiscard,
	}
	if c.KeepSynchronous {
		m.Program += synchronousDrain
	}
	for _, h := range c.Hosts {
		m.Hosts = append(m.Hosts, &logv1.CampaignHost{Host: string(h)})
	}
	return m
}

func (d *decoder) decodeCampaign(m *logv1.Campaign) campaign.Campaign {
	c := campaign.Campaign{
		ID: m.GetId(), Kind: toEnum[campaign.Kind](d, m.GetKind(), logv1.CampaignKind_name), Place: m.GetPlace(),
		Program: m.GetProgram(), AtOnce: int(m.GetAtOnce()), By: m.GetBy(), Reason: m.GetReason(),
		Started: m.GetStartedMs(), Steps: d.decodeCampaignSteps(m.GetSteps()), To: m.GetTo(), SiteOff: m.GetSiteOff(),
		At: m.GetAtMs(), AcceptDiscard: m.GetAcceptDiscard(),
	}
	c.Program, c.KeepSynchronous = strings.CutSuffix(c.Program, synchronousDrain) // No valid name ends so.
	for _, h := range m.GetHosts() {
		c.Hosts = append(c.Hosts, pair.HostID(h.GetHost()))
	}
	if m.GetOutcome() != nil {
		o := toCampaignOutcome(m.GetOutcome())
		c.Outcome = &o
	}
	return c
}

func fromCampaignSteps(steps []campaign.Step) (m []*logv1.CampaignStep) {
	for _, s := range steps {
		m = append(m, fromCampaignStep(s))
	}
	return m
}

func (d *decoder) decodeCampaignSteps(m []*logv1.CampaignStep) (steps []campaign.Step) {
	for _, s := range m {
		steps = append(steps, d.decodeCampaignStep(s))
	}
	return steps
}

func fromCampaignStep(s campaign.Step) *logv1.CampaignStep {
	return &logv1.CampaignStep{
		Pair: string(s.Pair), Host: string(s.Host),
		State: fromEnum[logv1.CampaignState](s.State, logv1.CampaignState_name), Reason: string(s.Reason), Detail: s.Detail,
		Epoch: uint64(s.Epoch), Toll: fromImpact(s.Impact), Replica: s.Replica,
	}
}

func (d *decoder) decodeCampaignStep(m *logv1.CampaignStep) campaign.Step {
	return campaign.Step{
		Pair: pair.ID(m.GetPair()), Host: pair.HostID(m.GetHost()),
		State:  toEnum[campaign.State](d, m.GetState(), logv1.CampaignState_name),
		Reason: pair.Reason(m.GetReason()), Detail: m.GetDetail(),
		Epoch: protocol.Epoch(m.GetEpoch()), Impact: toImpact(m.GetToll()), Replica: m.GetReplica(),
	}
}

func fromCampaignOutcome(o *campaign.Outcome) *logv1.CampaignOutcome {
	if o == nil {
		return nil
	}
	return &logv1.CampaignOutcome{
		Done: o.Done, Reason: string(o.Reason), Detail: o.Detail, EndedMs: o.Ended, Boots: []byte(o.Boots),
	}
}

func toCampaignOutcome(m *logv1.CampaignOutcome) campaign.Outcome {
	return campaign.Outcome{
		Done: m.GetDone(), Reason: pair.Reason(m.GetReason()), Detail: m.GetDetail(), Ended: m.GetEndedMs(),
		Boots: string(m.GetBoots()),
	}
}
