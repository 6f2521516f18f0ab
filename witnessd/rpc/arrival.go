package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/textfile"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// The reasons why a host that is new to a pair does not take its part yet.
const (
	reasonAgentSilent pair.Reason = "AGENT_SILENT" // the host is known, and its agent is not there
	reasonNotEnrolled pair.Reason = "NOT_ENROLLED" // there is a token for it, which it has not used
	reasonHostUnknown pair.Reason = "HOST_UNKNOWN" // there may be no host of that name
)

// acquaintance is what the witness has had to do with a host.
type acquaintance struct {
	present   bool    // its agent has a session
	pair      pair.ID // one that it has been heard for; empty: none
	name      string  // of that pair
	certified int64   // wall clock in milliseconds; 0: never
	token     int64   // until when there is one
}

// acquaintances are all hosts that the witness has had to do with, by name. To look for them takes the longer the more
// there are, and who creates thousands of pairs asks for each: what was found is used for ten times as long as the
// search has taken.
type acquaintances struct {
	mu    sync.Mutex
	known map[string]*acquaintance // never changed
	until time.Duration            // since the node's start
}

func (a *acquaintances) look(
	uptime func() time.Duration, search func() map[string]*acquaintance,
) map[string]*acquaintance {
	a.mu.Lock()
	defer a.mu.Unlock()
	if begun := uptime(); a.known == nil || begun >= a.until {
		a.known = search()
		ended := uptime()
		a.until = ended + 10*(ended-begun)
	}
	return a.known
}

// arrivals says of each host that has never been heard for the pair what the witness knows of it: one that is called
// wrongly would be waited for in vain.
func (s *Server) arrivals(ctx context.Context, p *witnessv1.Pair) *witnessv1.Pair {
	var known map[string]*acquaintance
	for _, m := range p.GetMembers() {
		i := slices.IndexFunc(p.GetHosts(), func(h *witnessv1.HostState) bool { return h.GetHost() == m.GetHost() })
		if i < 0 || m.GetEngine() != "" || p.GetStage() == witnessv1.Stage_STAGE_REMOVED {
			continue // removed, or announced
		}
		if known == nil {
			known = s.known.look(s.uptime, func() map[string]*acquaintance { return s.acquaintances(ctx) })
		}
		a := s.arrival(ctx, p, m.GetHost(), known[m.GetHost()])
		switch {
		case len(callerOf(ctx).who.Labels) > 0:
			a.TokenExpires = nil // nor do they hear of hosts of other pairs
		case a.GetReason() == string(reasonHostUnknown):
			a.Similar = similar(m.GetHost(), known)
		}
		p.GetHosts()[i].Arrival = a
	}
	return p
}

func (s *Server) arrival(ctx context.Context, p *witnessv1.Pair, host string, a *acquaintance) *witnessv1.Arrival {
	if a == nil {
		again := "witnessctl pair remove " + p.GetName() + ", and create it again"
		if p.GetStage() != witnessv1.Stage_STAGE_FORMING {
			again = "name another: witnessctl pair replace-mirror " + p.GetName()
		}
		return &witnessv1.Arrival{Reason: string(reasonHostUnknown),
			Detail: "the witness knows nothing of " + host + ": as far back as its history goes no agent, no certificate " +
				"that it made, no token",
			Do: "install its agent, or if the name is wrong: " + again}
	}
	m := &witnessv1.Arrival{Certified: timestamp(a.certified), TokenExpires: timestamp(a.token)}
	const start = "start its agent; on that host witness-agent doctor says what keeps it from the witness"
	why := func(reason pair.Reason, detail, do string) {
		m.Reason, m.Detail, m.Do = string(reason), detail, do
	}
	switch {
	case a.present:
		m.Detail = "its agent is connected"
	case a.certified != 0:
		why(reasonAgentSilent, "it has a certificate, and its agent is not connected", start)
	case a.pair != "":
		of := "another pair"
		if s.mayTouch(callerOf(ctx), a.pair) {
			of = "pair " + a.name
		}
		why(reasonAgentSilent, "it is a host of "+of+", and its agent is not connected", start)
	default:
		why(reasonNotEnrolled, "it has a token, and has not enrolled with it", "on that host: witness-agent enroll")
	}
	return m
}

func (s *Server) acquaintances(ctx context.Context) map[string]*acquaintance {
	known := map[string]*acquaintance{}
	of := func(host string) *acquaintance {
		if known[host] == nil {
			known[host] = &acquaintance{}
		}
		return known[host]
	}
	if o, err := s.term(); err == nil {
		present, _ := o.Present(ctx) // a term that has ended knows nobody
		for host := range present {
			of(string(host)).present = true
		}
	}
	for r := range s.ledger.All() {
		for _, m := range r.Members {
			if m.Engine != "" {
				a := of(string(m.Host))
				a.pair, a.name = r.ID, r.Name
			}
		}
	}
	for _, t := range s.ledger.Tokens() {
		if t.Expires >= s.wall() {
			of(string(t.Host)).token = t.Expires
		}
	}
	for _, e := range s.ledger.Events(ledger.EventFilter{}) {
		if host := certifiedBy(e); host != "" {
			of(host).certified = e.At
		}
	}
	return known
}

// certifiedBy is the host that got a certificate with an event; empty: none did.
func certifiedBy(e ledger.Event) string {
	if e.Asked.Outcome != ledger.OutcomeOK {
		return ""
	}
	switch e.Asked.Call {
	case "Enroll":
		var asked struct{ Host string }
		if json.Unmarshal([]byte(e.Asked.Request), &asked) != nil {
			return "" // it was cut
		}
		return asked.Host
	case "Renew": // the host is who asks
		host, _ := strings.CutPrefix(e.Fact.By, "host ")
		return host
	default:
		return ""
	}
}

// manySimilar is how many names a person looks at.
const manySimilar = 3

// similar are the known hosts that may have been meant, the likeliest first.
func similar(name string, known map[string]*acquaintance) []string {
	likeness := map[string]int{}
	for host := range known {
		a, b := strings.ToLower(name), strings.ToLower(host)
		mistakes := textfile.Distance(a, b)
		if strings.HasPrefix(a, b+".") || strings.HasPrefix(b, a+".") { // with the domain and without
			mistakes = 0
		}
		if mistakes <= 1+min(len(a), len(b))/6 {
			likeness[host] = mistakes
		}
	}
	names := make([]string, 0, len(likeness))
	for host := range likeness {
		names = append(names, host)
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(likeness[a], likeness[b]), cmp.Compare(a, b))
	})
	return names[:min(len(names), manySimilar)]
}
