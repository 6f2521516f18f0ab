package console

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type pairData struct {
	row
	Writer    table.Cell
	Failover  table.Cell
	Why       string
	Do        string   // what lets it fail over again
	Drill     string   // the one that is under way
	Mend      []string // why preconditions of a failover do not hold
	Remarks   []view.Remark
	Fences    []string
	Titles    []table.Cell
	Hosts     []view.Fact
	Databases []view.Database
	Epochs    []epoch
	Events    []event
	Record    []view.Fact
	Questions []question
	Trouble   string // why a part is missing
	Paused    bool
	Busy      bool
}

// question is one about a pair, with its answer.
type question struct {
	Text          string
	Answer        table.Cell
	Preconditions [][]table.Cell
	ok            bool
	waivable      bool // only a critical warning is in the way
}

// epoch is one line of the history of who may serve.
type epoch struct {
	Number   uint64
	Host     string
	From     string
	Lasted   string // empty: it goes on
	Cause    string
	Incident string // path; empty: there is none
}

func (c *Console) known(ctx context.Context, name string) (*entry, error) {
	p := c.look(ctx)
	e := p.find(name)
	switch {
	case e != nil:
		return e, nil
	case p.asOf == nil:
		return nil, &missing{c.doubt(p)}
	default:
		return nil, &missing{"there is no pair " + name + " that you may see; it may have been removed"}
	}
}

// pair answers: who may write, would it fail over, and what must be mended?
func (c *Console) pair(r *http.Request) (page, error) {
	e, err := c.known(r.Context(), r.PathValue("pair"))
	if err != nil {
		return page{}, err
	}
	d := pairData{row: c.rows([]*entry{e})[0]}
	ctx, cancel := context.WithTimeout(r.Context(), answer)
	defer cancel()
	p := e.Pair
	asked, err := c.admin().ExplainPair(ctx, &witnessv1.ExplainPairRequest{Pair: p.GetId()})
	if err == nil {
		p = asked.GetPair()
		view.Date([]*witnessv1.Pair{p}, e.GetAsOf())
		d.row = c.rows([]*entry{newEntry(p, e)})[0]
	} else {
		d.Trouble = why(err)
	}
	for _, q := range asked.GetVerdicts() {
		one := questionOf(q)
		d.Questions = append(d.Questions, one)
		if q.GetAsked() == "FAILOVER" || q.GetAsked() == "FORM" || q.GetAsked() == "ADOPT" {
			d.Mend = append(d.Mend, failing(q)...)
		}
	}
	d.Writer = view.Writer(p)
	d.Failover, d.Why = failoverAnswer(p, c.recent())
	d.Do = view.Mend(p)
	d.Remarks, d.Fences, d.Record = view.Remarks(p), view.FenceWarnings(p), c.view.Record(p)
	if lines := view.Hosts(p); len(p.GetHosts()) > 0 {
		d.Titles, d.Hosts = lines[0].Cells, slices.DeleteFunc(lines[1:], unsaid)
	}
	if p.GetFailoverReady() && len(d.Remarks) > 0 && !d.Remarks[0].Critical() {
		d.Note = "" // it is one of the remarks
	}
	d.Databases = view.DatabasesOf(p, view.Choice{})
	if p.GetDrill() != nil {
		d.Drill = table.Clean(c.view.Drill(p.GetDrill(), p.GetAsOf()))
	}
	d.Paused, d.Busy = p.GetPause() != nil, p.GetProcedure() != nil
	events, err := c.events(ctx, p.GetId())
	if err != nil && d.Trouble == "" {
		d.Trouble = why(err)
	}
	d.Epochs, d.Events = c.epochs(p, events), c.told(events)
	return page{Template: "pair", Title: p.GetName(), Data: d}, nil
}

// unsaid: no host has anything to say there.
func unsaid(f view.Fact) bool {
	return !slices.ContainsFunc(f.Cells, func(c table.Cell) bool { return c.Text != "-" })
}

// failing returns only the details: a precondition's name states what should be so, and would read as a fact.
func failing(q *witnessv1.Verdict) (details []string) {
	for _, c := range q.GetPreconditions() {
		if !c.GetOk() && !c.GetPrimaryLoss() {
			details = append(details, table.Clean(c.GetDetail()))
		}
	}
	return details
}

// failoverAnswer says whether a pair would fail over now, and why that is not a plain yes.
func failoverAnswer(p *witnessv1.Pair, seen *picture) (answer table.Cell, why string) {
	switch {
	case !seen.current():
		return table.Cell{Text: "not known", Style: table.Bad}, "what is shown is old"
	case !p.GetFailoverReady():
		return table.Cell{Text: "no", Style: table.Bad}, view.Blocked(p)
	case !seen.quorum():
		return table.Cell{Text: "not known", Style: table.Bad}, "the witness is not known to have a quorum"
	case !view.Protected(p):
		return table.Cell{Text: "yes, but", Style: table.Warn}, view.Unprotected(p)
	case view.Critical(p) != "":
		return table.Cell{Text: "yes, but", Style: table.Bad}, view.Critical(p)
	}
	return table.Cell{Text: "yes", Style: table.Good}, ""
}

// events are all that the witness still has of a pair, oldest first. The node at hand has them too, so that nobody
// has to wait for a leader.
func (c *Console) events(ctx context.Context, pair string) ([]*witnessv1.Event, error) {
	a, err := c.admin().ListEvents(ctx, &witnessv1.ListEventsRequest{Pair: pair, Limit: 1000, Stale: true})
	return a.GetEvents(), err
}

// epochs are the history of who may serve, the newest first.
func (c *Console) epochs(p *witnessv1.Pair, events []*witnessv1.Event) []epoch {
	var list []epoch
	var from []time.Time
	for _, e := range events {
		switch e.GetKind() {
		case "FORMED", "PROMOTED", "REINSTATED", "ADOPTED", "MIRROR_REPLACED":
			one := epoch{Number: e.GetEpoch(), Host: e.GetHost(), From: c.moment(e.GetAt().AsTime()), Cause: e.GetCause()}
			if e.GetKind() == "MIRROR_REPLACED" {
				one.Host = p.GetPrimary()
			}
			if e.GetKind() == "PROMOTED" && e.GetProcedure() != "" {
				one.Incident = incidentPath(e.GetProcedure(), p.GetName())
			}
			list, from = append(list, one), append(from, e.GetAt().AsTime())
		}
	}
	for i := range len(list) - 1 {
		list[i].Lasted = view.Duration(from[i+1].Sub(from[i]))
	}
	if len(list) == 0 && p.GetEpoch() > 0 {
		list = []epoch{{Number: p.GetEpoch(), Host: p.GetPrimary(), From: c.moment(p.GetEpochChanged().AsTime()),
			Cause: "the history no longer holds how it began"}}
	}
	slices.Reverse(list)
	return list
}

// event is one line of the history.
type event struct {
	At, Kind, Cause, By, Host string
	Look                      string
}

// told is a history for people, the newest first.
func (c *Console) told(events []*witnessv1.Event) []event {
	var list []event
	for _, e := range new(view.Changes).Merge(events...) {
		list = append(list, event{
			At: c.moment(e.GetAt().AsTime()) + e.GetAt().AsTime().Format(".000"), Kind: e.GetKind(),
			Cause: table.Clean(view.Cause(e)), By: table.Clean(e.GetBy()),
			Host: e.GetHost(), Look: look(view.EventStyle(e.GetKind())),
		})
	}
	slices.Reverse(list)
	return list
}
