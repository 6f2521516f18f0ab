package console

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// incidentPath returns an incident's URL. It includes the pair, because the witness looks up events by pair.
func incidentPath(procedure, pair string) string {
	return "/incidents/" + url.PathEscape(procedure) + "?" + url.Values{"pair": {pair}}.Encode()
}

// incidentRecord holds the events and figures of one failover.
type incidentRecord struct {
	pair   *entry
	cost   *witnessv1.Cost // nil if a later change of primary has replaced it
	events []*witnessv1.Event
	before []*witnessv1.Event // the pair's events in the preceding leadUpInterval
	armed  *witnessv1.Event   // the first ARMED before the next promotion, if any
	saved  []*witnessv1.Event // what rejoining hosts saved after the promotion of a replica
}

// leadUpInterval is how far before a failover events are considered relevant.
const leadUpInterval = 10 * time.Minute

func (c *Console) loadIncident(r *http.Request) (*incidentRecord, error) {
	id := r.PathValue("procedure")
	name := r.URL.Query().Get("pair")
	e := c.awaitSnapshot(r.Context()).findPair(name)
	if e == nil {
		return nil, &notFoundError{"there is no pair " + name + " visible to you; it may have been removed"}
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	events, err := c.fetchEvents(ctx, e.GetId())
	if err != nil {
		return nil, err
	}
	a := &incidentRecord{pair: e}
	if e.GetCost().GetProcedure() == id {
		a.cost = e.GetCost()
	}
	for _, one := range events {
		if one.GetProcedure() == id {
			a.events = append(a.events, one)
		}
	}
	if len(a.events) == 0 {
		return nil, &notFoundError{"the witness no longer has the events of procedure " + id + ": it keeps only the most " +
			"recent events of each pair"}
	}
	first := a.events[0]
	for _, one := range events {
		ago := first.GetAt().AsTime().Sub(one.GetAt().AsTime())
		if one.GetSequence() < first.GetSequence() && ago < leadUpInterval && one.GetProcedure() != id {
			a.before = append(a.before, one)
		}
	}
	decision := a.decisionEvent()
	if next := findEvent(events[slices.Index(events, decision)+1:], "ARMED", "PROMOTED"); next.GetKind() == "ARMED" {
		a.armed = next
	}
	if a.promotesReplica() {
		a.saved = savedCommits(events, decision)
	}
	return a, nil
}

// savedCommits returns the COMMITS_SAVED events between a promotion and the next. Later ones may belong to either.
func savedCommits(events []*witnessv1.Event, promotion *witnessv1.Event) (saved []*witnessv1.Event) {
	for _, e := range events[slices.Index(events, promotion)+1:] {
		switch e.GetKind() {
		case "PROMOTED":
			return saved
		case "COMMITS_SAVED":
			saved = append(saved, e)
		}
	}
	return saved
}

// hasKind reports whether the incident is of a kind.
func (a *incidentRecord) hasKind(kind string) bool {
	return slices.ContainsFunc(a.events, func(e *witnessv1.Event) bool {
		return view.Kind(view.EventProcedure(e)) == kind
	})
}

func (a *incidentRecord) promotesReplica() bool {
	return a.hasKind(view.ForcedPromotion) || a.hasKind(view.SiteFailover)
}

type incidentData struct {
	Pair     string
	JSON     string
	What     string
	At       string
	Decision event
	By       string // who detected the failure
	Rule     string
	Cost     string
	Lossy    bool // a replica was promoted
	Saved    []event
	Before   []event
	Steps    []event
	Timeline timeline
}

// incidentPage shows a failover's cause, the rule that allowed it, and its downtime and data loss.
func (c *Console) incidentPage(r *http.Request) (page, error) {
	a, err := c.loadIncident(r)
	if err != nil {
		return page{}, err
	}
	d := incidentData{Pair: a.pair.GetName(), Before: c.summarizeEvents(a.before),
		JSON: "/incidents/" + url.PathEscape(r.PathValue("procedure")) + "/json?" + r.URL.RawQuery}
	for _, e := range a.events {
		if e.GetCall() == "" { // not an audit record
			d.Steps = append(d.Steps, c.newTitledEvent(e))
		}
	}
	decision := a.decisionEvent()
	d.Decision = c.newTitledEvent(decision)
	_, d.Rule = promotionRule(a, decision)
	d.At = c.formatTime(decision.GetAt().AsTime())
	d.What = decision.GetHost() + " became primary of " + d.Pair
	d.By, d.Cost, d.Timeline = detectedBy(a, decision), a.impactText(), c.drawTimeline(a)
	d.Lossy, d.Saved = a.promotesReplica() && decision.GetKind() == "PROMOTED", c.eventRows(a.saved)
	if a.promotesReplica() && !d.Lossy {
		d.What = "No replica of " + d.Pair + " was promoted"
	}
	return page{Template: "incident", Title: "Incident of " + d.Pair, Data: d}, nil
}

// decisionEvent returns the promotion, or else the first event.
func (a *incidentRecord) decisionEvent() *witnessv1.Event {
	return cmp.Or(findEvent(a.events, "PROMOTED"), a.events[0])
}

// impactText describes downtime and data loss, from the pair's record or else from the last event that states them.
func (a *incidentRecord) impactText() string {
	if a.cost != nil {
		return view.Impact(a.pair.Pair)
	}
	for _, e := range slices.Backward(a.events) {
		if impact := view.EventImpact(e); impact != "" {
			return table.Clean(impact)
		}
	}
	return "unknown"
}

// steppedDown reports whether the old primary released its epoch, so that the witness did not wait for its leases.
func steppedDown(decision *witnessv1.Event) bool {
	return view.EventReason(decision) == "EPOCH_RELEASED"
}

// detectedBy names the source of the evidence for the promotion.
func detectedBy(a *incidentRecord, decision *witnessv1.Event) string {
	switch {
	case a.hasKind(view.ForcedPromotion):
		return "an operator"
	case a.hasKind(view.SiteFailover):
		return "the witness, and the agent of " + decision.GetHost() + ", whose site lease to the old primary had expired"
	case steppedDown(decision):
		return "the old primary's agent, which notified the witness"
	}
	return "the witness, and the agent of " + decision.GetHost() + ", whose lease to the old primary had expired"
}

// promotionRule returns why the promotion was allowed, and the numbers of those rules in docs/internals/rules.md.
func promotionRule(a *incidentRecord, decision *witnessv1.Event) (numbers, text string) {
	switch {
	case decision.GetKind() != "PROMOTED" && a.promotesReplica():
		return "none", "the replica was not promoted"
	case decision.GetKind() != "PROMOTED":
		return "none", "the mirror was not promoted"
	case a.hasKind(view.ForcedPromotion):
		return "R21", "an operator promoted a replica, after primary and mirror had stepped down or were confirmed to be off"
	case a.hasKind(view.SiteFailover):
		return "R24", "primary and mirror were unreachable, and the last site lease had expired"
	case a.hasKind(view.Forced):
		return "R14", "an operator forced the failover, after the primary had been asked to step down"
	case steppedDown(decision):
		return "R9 and R5", "the old primary stepped down irrevocably, and the mirror could be promoted"
	default:
		return "R5", "every lease of the old primary had expired, and the mirror confirmed that it had every " +
			"acknowledged commit"
	}
}

// incidentJSON serves an incident's API messages as JSON.
func (c *Console) incidentJSON(w http.ResponseWriter, r *http.Request) {
	a, err := c.loadIncident(r)
	if err != nil {
		http.Error(w, errorText(err), http.StatusNotFound)
		return
	}
	form := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}
	out := map[string]any{"pair": a.pair.GetName(), "procedure": r.PathValue("procedure")}
	list := func(events []*witnessv1.Event) []json.RawMessage {
		all := []json.RawMessage{}
		for _, e := range events {
			if raw, err := form.Marshal(e); err == nil { // a received message always marshals
				all = append(all, raw)
			}
		}
		return all
	}
	out["before"], out["events"] = list(a.before), list(a.events)
	if a.promotesReplica() {
		out["saved"] = list(a.saved)
	}
	numbers, text := promotionRule(a, a.decisionEvent())
	out["rule"] = numbers + ": " + text
	if a.cost != nil {
		if raw, err := form.Marshal(a.cost); err == nil {
			out["cost"] = json.RawMessage(raw)
		}
	}
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	_ = e.Encode(out) // fails only if the client has disconnected
}
