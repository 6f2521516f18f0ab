package console

import (
	"context"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type pairData struct {
	row
	Writer       table.Cell
	Failover     table.Cell
	Replication  table.Cell
	Safeguards   []view.Fact
	ReplicaTable table.Table
	Connect      string
	Why          string
	Diagnoses    []diagnosis
	Drill        string // the running drill
	Remarks      []view.Remark
	Titles       []table.Cell
	Hosts        []view.Fact
	Databases    []view.Database
	Epochs       []epoch
	Events       []event
	Record       []view.Fact
	Questions    []question
	Trouble      string // why part of the page is missing
	Offers       offers
	Labels       []string
	Topology     topology
	History      charts
	Recent       []event
}

// question is a verdict of ExplainPair, ready for display.
type question struct {
	Text          string
	Answer        table.Cell
	Preconditions [][]table.Cell
	Failed        []string // details of the failed preconditions
	ok            bool
	flags         []string // see view.NeededFlags
}

// epoch is an entry of a pair's history of primaries.
type epoch struct {
	Number   uint64
	Host     string
	From     string
	Lasted   string // empty for the current epoch
	Cause    string
	Incident string // path of the incident page, if any
}

func (c *Console) lookUpPair(ctx context.Context, name string) (*entry, error) {
	p := c.awaitSnapshot(ctx)
	e := p.findPair(name)
	switch {
	case e != nil:
		return e, nil
	case p.asOf == nil:
		return nil, &notFoundError{c.staleWarning(p)}
	default:
		return nil, &notFoundError{"there is no pair " + name + " visible to you; it may have been removed"}
	}
}

// recentEvents is the length of the timeline on a pair's page.
const recentEvents = 8

// pairPage shows a pair's hosts, its failover readiness, what to fix, and its recent past.
func (c *Console) pairPage(r *http.Request) (page, error) {
	e, err := c.lookUpPair(r.Context(), r.PathValue("pair"))
	if err != nil {
		return page{}, err
	}
	var d pairData
	if c.cachedSnapshot().isCurrent() { // otherwise the page would wait for a leader
		e = c.addVerdicts(r.Context(), &d, e)
	}
	p := e.Pair
	seen := c.cachedSnapshot()
	d.row = c.pairRows([]*entry{e})[0]
	d.Failover, d.Why = failoverAnswer(p, seen)
	d.Connect = view.ConnectionString(p)
	if seen.isCurrent() {
		d.addReports(p)
	} else {
		p = dropReports(p)
		d.Writer = table.Cell{Text: "unknown: the recorded primary is " + p.GetPrimary(), Style: table.Warn}
		d.Replication = table.Cell{Text: "unknown: the data is stale", Style: table.Warn}
	}
	d.Safeguards = append(view.Targets(p), view.Safeguards(p)...)
	d.ReplicaTable = view.Replicas(p)
	d.Topology, d.Diagnoses = drawTopology(p, seen), diagnosePair(seen, e)
	d.Labels, d.Record = p.GetLabels(), c.view.Record(p)
	if p.GetDrill() != nil {
		d.Drill = table.Clean(c.view.Drill(p.GetDrill(), p.GetAsOf()))
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	events, err := c.fetchEvents(ctx, p.GetId())
	if err != nil && d.Trouble == "" {
		d.Trouble = errorText(err)
	}
	d.History = c.loadCharts(ctx, p, seen, events)
	d.Epochs, d.Events = c.epochRows(p, events), c.eventRows(events)
	d.Recent = c.summarizeEvents(events)
	slices.Reverse(d.Recent)
	d.Recent = d.Recent[:min(len(d.Recent), recentEvents)]
	return page{Template: "pair", Title: p.GetName(), Data: d, events: events}, nil
}

// failoverPage shows the dry run of a forced failover. The console never forces one.
func (c *Console) failoverPage(r *http.Request) (page, error) {
	if c.awaitSnapshot(r.Context()).lacksLeader() {
		return noLeaderPage("Dry run unavailable"), nil
	}
	e, err := c.lookUpPair(r.Context(), r.PathValue("pair"))
	if err != nil {
		return page{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), 2*requestTimeout)
	defer cancel()
	a, err := c.adminClient().ExplainPromotion(ctx, &witnessv1.ExplainPromotionRequest{Pair: e.GetId()})
	if err != nil {
		return page{}, err
	}
	return page{Template: "failover", Title: "Forced failover of " + e.GetName(), Data: struct{ Name, Plan string }{
		e.GetName(), c.view.PromotionPlan(a, ""),
	}}, nil
}

// addVerdicts adds the leader's verdicts and the actions that they allow. It returns the pair as of those verdicts.
func (c *Console) addVerdicts(ctx context.Context, d *pairData, e *entry) *entry {
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout) // the witness may wait 2.5 s for a lost host
	defer cancel()
	a, err := c.adminClient().ExplainPair(ctx, &witnessv1.ExplainPairRequest{Pair: e.GetId()})
	if err != nil {
		d.Trouble = errorText(err)
		return e
	}
	for _, verdict := range a.GetVerdicts() {
		d.Questions = append(d.Questions, questionOf(a.GetPair(), verdict))
	}
	if c.options.By != "" {
		d.Offers = c.offerActions(ctx, a)
	}
	view.SetAsOf([]*witnessv1.Pair{a.GetPair()}, e.GetAsOf())
	return newEntry(a.GetPair(), e)
}

// addReports adds what only current host reports can tell.
func (d *pairData) addReports(p *witnessv1.Pair) {
	d.Writer = view.Writer(p)
	d.Replication = view.Replication(p)
	d.Remarks = view.Remarks(p)
	d.Databases = view.DatabasesOf(p, view.Choice{})
	if lines := view.Hosts(p); len(p.GetHosts()) > 0 {
		d.Titles = lines[0].Cells
		d.Hosts = slices.DeleteFunc(lines[1:], isEmptyRow)
	}
	if p.GetFailoverReady() && len(d.Remarks) > 0 && !d.Remarks[0].Critical() {
		d.Note = "" // the list of warnings repeats it
	}
}

// dropReports returns a pair as in a stale response: only its record.
func dropReports(p *witnessv1.Pair) *witnessv1.Pair {
	p = proto.CloneOf(p)
	p.AsOf = &witnessv1.AsOf{Stale: true}
	p.Hosts = nil
	p.Estimate = nil
	p.FailoverReady = false
	p.Advice = nil
	protection := witnessv1.ProtectionState_PROTECTION_STATE_UNKNOWN
	switch was := p.GetCondition().GetProtection(); was { // the record alone shows these two
	case witnessv1.ProtectionState_PROTECTION_STATE_PAUSED, witnessv1.ProtectionState_PROTECTION_STATE_EXPOSED:
		protection = was
	default:
	}
	p.Condition = &witnessv1.Condition{
		Service: witnessv1.ServiceState_SERVICE_STATE_UNKNOWN, Protection: protection,
		Activities: p.GetCondition().GetActivities(),
	}
	for _, c := range p.GetReplicas() {
		c.Host = nil
	}
	return p
}

// isEmptyRow reports whether no host has a value in a row.
func isEmptyRow(f view.Fact) bool {
	return !slices.ContainsFunc(f.Cells, func(c table.Cell) bool { return c.Text != "-" })
}

// failedPreconditions returns only the details: a precondition's name states the requirement, and would read as a fact.
func failedPreconditions(q *witnessv1.Verdict) (details []string) {
	for _, c := range q.GetPreconditions() {
		if !c.GetOk() && !c.GetPrimaryLoss() {
			details = append(details, table.Clean(c.GetDetail()))
		}
	}
	return details
}

// failoverAnswer returns whether a pair would fail over now, and the reason unless that is a plain yes.
func failoverAnswer(p *witnessv1.Pair, seen *snapshot) (answer table.Cell, why string) {
	switch {
	case !seen.isCurrent():
		return table.Cell{Text: "unknown", Style: table.Bad}, "the data is stale"
	case view.Attaching(p):
		return table.Cell{Text: "not yet", Style: table.Warn}, p.GetMirror() + " is rejoining"
	case view.QuorumAtRisk(p):
		return table.Cell{Text: "not ready", Style: table.Bad}, view.Blocked(p)
	case !p.GetFailoverReady() && p.GetFailoverBlocked().GetReason() == "EXPOSED":
		return table.Cell{Text: "no", Style: table.Bad}, p.GetMirror() + " may lack commits that " + p.GetPrimary() +
			" has acknowledged"
	case !p.GetFailoverReady():
		return table.Cell{Text: "no", Style: table.Bad}, view.Blocked(p)
	case !seen.hasQuorum():
		return table.Cell{Text: "unknown", Style: table.Bad}, "the witness is not known to have a quorum"
	case !view.Protected(p):
		return table.Cell{Text: "yes, but", Style: table.Warn}, view.Unprotected(p)
	case view.Critical(p) != "":
		return table.Cell{Text: "yes, but", Style: table.Bad}, view.Critical(p)
	}
	return table.Cell{Text: "yes", Style: table.Good}, ""
}

// fetchEvents returns a pair's events, oldest first. It uses a stale read, which needs no leader.
func (c *Console) fetchEvents(ctx context.Context, pair string) ([]*witnessv1.Event, error) {
	a, err := c.adminClient().ListEvents(ctx, &witnessv1.ListEventsRequest{Pair: pair, Limit: 1000, Stale: true})
	return a.GetEvents(), err
}

// epochRows returns the history of primaries, newest first.
func (c *Console) epochRows(p *witnessv1.Pair, events []*witnessv1.Event) []epoch {
	var list []epoch
	var from []time.Time
	for _, e := range events {
		switch e.GetKind() {
		case "FORMED", "PROMOTED", "REINSTATED", "ADOPTED", "MIRROR_REPLACED":
			one := epoch{Number: e.GetEpoch(), Host: e.GetHost(), From: c.formatTime(e.GetAt().AsTime()),
				Cause: view.Cause(e)}
			if e.GetKind() == "MIRROR_REPLACED" {
				one.Host = unchangedPrimary(p, list, events)
			}
			if e.GetKind() == "PROMOTED" && e.GetProcedure() != "" {
				one.Incident = incidentPath(e.GetProcedure(), p.GetName())
			}
			list = append(list, one)
			from = append(from, e.GetAt().AsTime())
		}
	}
	for i := range len(list) - 1 {
		list[i].Lasted = view.Duration(from[i+1].Sub(from[i]))
	}
	if len(list) == 0 && p.GetEpoch() > 0 {
		list = []epoch{{Number: p.GetEpoch(), Host: p.GetPrimary(), From: c.formatTime(p.GetEpochChanged().AsTime()),
			Cause: "the event is no longer in the history"}}
	}
	slices.Reverse(list)
	return list
}

// unchangedPrimary returns the primary of an epoch that only replaced the mirror, given the epochs before it. If the
// history begins there, it is known only if the primary has not changed since.
func unchangedPrimary(p *witnessv1.Pair, before []epoch, events []*witnessv1.Event) string {
	switch {
	case len(before) > 0:
		return before[len(before)-1].Host
	case slices.ContainsFunc(events, func(e *witnessv1.Event) bool { return e.GetKind() == "PROMOTED" }):
		return "unknown"
	}
	return p.GetPrimary()
}
