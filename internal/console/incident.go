package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// incidentPath names the pair too: the witness finds the events of a pair at once.
func incidentPath(procedure, pair string) string {
	return "/incidents/" + url.PathEscape(procedure) + "?" + url.Values{"pair": {pair}}.Encode()
}

// account is what is known of one failover.
type account struct {
	pair   *entry
	cost   *witnessv1.Cost // nil: another has followed, and only the events tell
	events []*witnessv1.Event
	before []*witnessv1.Event // what happened to the pair in the minutes before
}

// leadUp is how long before a decision what happened may have to do with it.
const leadUp = 10 * time.Minute

func (c *Console) account(r *http.Request) (*account, error) {
	id, name := r.PathValue("procedure"), r.URL.Query().Get("pair")
	e := c.look(r.Context()).find(name)
	if e == nil {
		return nil, &missing{"there is no pair " + name + " that you may see; it may have been removed"}
	}
	ctx, cancel := context.WithTimeout(r.Context(), answer)
	defer cancel()
	events, err := c.events(ctx, e.GetId())
	if err != nil {
		return nil, err
	}
	a := &account{pair: e}
	if e.GetCost().GetProcedure() == id {
		a.cost = e.GetCost()
	}
	for _, one := range events {
		if one.GetProcedure() == id {
			a.events = append(a.events, one)
		}
	}
	if len(a.events) == 0 {
		return nil, &missing{"the witness no longer has the events of procedure " + id + ": it keeps the last of each pair"}
	}
	first := a.events[0]
	for _, one := range events {
		ago := first.GetAt().AsTime().Sub(one.GetAt().AsTime())
		if one.GetSequence() < first.GetSequence() && ago < leadUp && one.GetProcedure() != id {
			a.before = append(a.before, one)
		}
	}
	return a, nil
}

type incidentData struct {
	Pair     string
	JSON     string
	What     string
	At       string
	Decision event
	By       string // who saw it
	Rule     string
	Cost     string
	Before   []event
	Steps    []event
}

// incident answers, of one failover: what was seen, by whom and when, what was decided by which rule, and what it cost.
func (c *Console) incident(r *http.Request) (page, error) {
	a, err := c.account(r)
	if err != nil {
		return page{}, err
	}
	d := incidentData{Pair: a.pair.GetName(), Before: c.told(a.before), Steps: c.told(a.events),
		JSON: "/incidents/" + url.PathEscape(r.PathValue("procedure")) + "/json?" + r.URL.RawQuery}
	slices.Reverse(d.Before)
	slices.Reverse(d.Steps)
	decision := a.decision()
	d.Decision, d.Rule = c.told([]*witnessv1.Event{decision})[0], rule(a, decision)
	d.At, d.What = c.moment(decision.GetAt().AsTime()), decision.GetHost()+" became primary of "+d.Pair
	d.By, d.Cost = seenBy(decision), a.toll()
	return page{Template: "incident", Title: "Incident of " + d.Pair, Data: d}, nil
}

// decision is the event that moved the right, or else the first.
func (a *account) decision() *witnessv1.Event {
	for _, e := range a.events {
		if e.GetKind() == "PROMOTED" {
			return e
		}
	}
	return a.events[0]
}

// toll is what it cost, by the pair's record or else by the last event that says it.
func (a *account) toll() string {
	if a.cost != nil {
		return view.Toll(a.pair.Pair)
	}
	for _, e := range slices.Backward(a.events) {
		if _, said, found := strings.Cut(e.GetCause(), "clients were "); found {
			return table.Clean("clients were " + said)
		}
	}
	return "not known"
}

// released says whether the old primary gave its right back by itself, so that nobody had to wait for its leases.
func released(decision *witnessv1.Event) bool {
	return strings.Contains(decision.GetCause(), "released epoch")
}

// seenBy is on whose word the right moved.
func seenBy(decision *witnessv1.Event) string {
	if released(decision) {
		return "the agent of the old primary, which told the witness"
	}
	return "the witness, and the agent of " + decision.GetHost() + ", whose own promise had run out"
}

// rule is what let the right move, by docs/rules.md.
func rule(a *account, decision *witnessv1.Event) string {
	force := func(e *witnessv1.Event) bool { return strings.HasPrefix(e.GetCause(), "forced ") }
	switch {
	case decision.GetKind() != "PROMOTED":
		return "none: the right did not move"
	case slices.ContainsFunc(a.events, force):
		return "R14: an operator forced it, after the primary had been asked to give its right back"
	case released(decision):
		return "R9 and R5: the old primary gave its right back, which is final, and the mirror could be promoted"
	default:
		return "R5: every lease of the old primary had run out, the mirror had every acknowledged commit, and said so itself"
	}
}

// incidentJSON is the same for programs: the messages of the API.
func (c *Console) incidentJSON(w http.ResponseWriter, r *http.Request) {
	a, err := c.account(r)
	if err != nil {
		http.Error(w, why(err), http.StatusNotFound)
		return
	}
	form := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}
	out := map[string]any{"pair": a.pair.GetName(), "procedure": r.PathValue("procedure")}
	list := func(events []*witnessv1.Event) []json.RawMessage {
		all := []json.RawMessage{}
		for _, e := range events {
			if raw, err := form.Marshal(e); err == nil { // what came as a message is one
				all = append(all, raw)
			}
		}
		return all
	}
	out["before"], out["events"] = list(a.before), list(a.events)
	decision := a.decision()
	out["rule"] = rule(a, decision)
	if a.cost != nil {
		if raw, err := form.Marshal(a.cost); err == nil {
			out["cost"] = json.RawMessage(raw)
		}
	}
	w.Header().Set("Content-Type", "application/json")
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	_ = e.Encode(out) // who is gone reads nothing
}
