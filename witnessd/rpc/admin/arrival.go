package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
	"github.com/witnessd/witnessd/witnessd/rpc/backend"
	"github.com/witnessd/witnessd/witnessd/rpc/convert"
)

// Reasons why a new host of a pair is not reporting yet.
const (
	reasonAgentSilent pair.Reason = "AGENT_SILENT" // the host is known, but its agent is not connected
	reasonNotEnrolled pair.Reason = "NOT_ENROLLED" // the host has an unused token
	reasonHostUnknown pair.Reason = "HOST_UNKNOWN" // the name may be misspelled
)

// knownHost is the witness's evidence that a host exists.
type knownHost struct {
	present   bool    // its agent has a session
	pair      pair.ID // a pair that it has reported for; empty if none
	name      string  // of that pair
	certified int64   // when its certificate was issued, in Unix milliseconds; 0 if never
	token     int64   // when its token expires, in Unix milliseconds
}

// hostCache caches all known hosts by name. Collecting them takes time proportional to the fleet, and
// creating thousands of pairs would do it for each. A result is therefore reused for ten times as long as it took
// to compute.
type hostCache struct {
	mu    sync.Mutex
	known map[string]*knownHost // immutable
	until time.Duration         // expiry, as node uptime
}

func (a *hostCache) getOrLoad(
	uptime func() time.Duration, search func() map[string]*knownHost,
) map[string]*knownHost {
	a.mu.Lock()
	defer a.mu.Unlock()
	if begun := uptime(); a.known == nil || begun >= a.until {
		a.known = search()
		ended := uptime()
		a.until = ended + 10*(ended-begun)
	}
	return a.known
}

// addArrivals adds a diagnosis for each host that has never reported for the pair. Without it, an operator would
// wait forever for a misspelled host.
func (s *Service) addArrivals(ctx context.Context, p *witnessv1.Pair) *witnessv1.Pair {
	var known map[string]*knownHost
	for _, m := range p.GetMembers() {
		i := slices.IndexFunc(p.GetHosts(), func(h *witnessv1.HostState) bool { return h.GetHost() == m.GetHost() })
		if i < 0 || m.GetEngine() != "" || p.GetStage() == witnessv1.Stage_STAGE_REMOVED {
			continue // removed, or announced
		}
		if known == nil {
			known = s.hosts.getOrLoad(s.Uptime, func() map[string]*knownHost { return s.collectKnownHosts(ctx) })
		}
		a := s.describeArrival(ctx, p, m.GetHost(), known[m.GetHost()])
		switch {
		case len(backend.CallerOf(ctx).Identity.Labels) > 0:
			a.TokenExpires = nil // users limited by labels must not learn about other pairs' hosts
		case a.GetReason() == string(reasonHostUnknown):
			a.Similar = similarNames(m.GetHost(), known)
		}
		p.GetHosts()[i].Arrival = a
	}
	return p
}

func (s *Service) describeArrival(
	ctx context.Context, p *witnessv1.Pair, host string, a *knownHost,
) *witnessv1.Arrival {
	if a == nil {
		again := "witnessctl pair remove " + p.GetName() + ", and create it again"
		if p.GetStage() != witnessv1.Stage_STAGE_FORMING {
			again = "witnessctl pair replace-mirror " + p.GetName()
		}
		return &witnessv1.Arrival{Reason: string(reasonHostUnknown),
			Detail: "the witness has no record of " + host + ": its history contains no agent, issued certificate or token " +
				"for that name",
			Do: "install its agent, or if the name is wrong: " + again}
	}
	m := &witnessv1.Arrival{Certified: convert.Timestamp(a.certified), TokenExpires: convert.Timestamp(a.token)}
	const start = "start its agent; witness-agent doctor on that host shows why it cannot reach the witness"
	why := func(reason pair.Reason, detail, do string) {
		m.Reason = string(reason)
		m.Detail = detail
		m.Do = do
	}
	switch {
	case a.present:
		m.Detail = "its agent is connected"
	case a.certified != 0:
		why(reasonAgentSilent, "it has a certificate, but its agent is not connected", start)
	case a.pair != "":
		of := "another pair"
		if s.CanAccess(backend.CallerOf(ctx), a.pair) {
			of = "pair " + a.name
		}
		why(reasonAgentSilent, "it is a host of "+of+", but its agent is not connected", start)
	default:
		why(reasonNotEnrolled, "it has a token, but has not enrolled yet", "on that host: witness-agent enroll")
	}
	return m
}

func (s *Service) collectKnownHosts(ctx context.Context) map[string]*knownHost {
	known := map[string]*knownHost{}
	of := func(host string) *knownHost {
		if known[host] == nil {
			known[host] = &knownHost{}
		}
		return known[host]
	}
	if o, err := s.CurrentTerm(); err == nil {
		present, _ := o.Present(ctx) // empty if the term has ended
		for host := range present {
			of(string(host)).present = true
		}
	}
	for r := range s.Ledger.All() {
		for _, m := range r.Hosts() {
			if m.Engine != "" {
				a := of(string(m.Host))
				a.pair = r.ID
				a.name = r.Name
			}
		}
	}
	for _, t := range s.Ledger.Tokens() {
		if t.Expires >= s.Wall() {
			of(string(t.Host)).token = t.Expires
		}
	}
	for _, e := range s.Ledger.Events(ledger.EventFilter{}) {
		if host := certifiedHost(e); host != "" {
			of(host).certified = e.At
		}
	}
	return known
}

// certifiedHost returns the host to which an event records issuing a certificate, or "".
func certifiedHost(e ledger.Event) string {
	if e.Asked.Outcome != ledger.OutcomeOK {
		return ""
	}
	switch e.Asked.Call {
	case "Enroll":
		var asked struct{ Host string }
		if json.Unmarshal([]byte(e.Asked.Request), &asked) != nil {
			return "" // the request was truncated
		}
		return asked.Host
	case "Renew": // the caller is the host
		host, _ := strings.CutPrefix(e.Fact.By, "host ")
		return host
	default:
		return ""
	}
}

// maxSuggestions limits the number of suggested host names.
const maxSuggestions = 3

// similarNames returns the known hosts whose names resemble name, closest first.
func similarNames(name string, known map[string]*knownHost) []string {
	likeness := map[string]int{}
	for host := range known {
		a := strings.ToLower(name)
		b := strings.ToLower(host)
		mistakes := configfile.EditDistance(a, b)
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
	return names[:min(len(names), maxSuggestions)]
}
