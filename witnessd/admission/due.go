package admission

import (
	"cmp"
	"slices"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

const (
	scanInterval = 20 * time.Second
	// refreshInterval is how soon a pair is evaluated again after its hosts were asked for reports.
	refreshInterval = 100 * time.Millisecond
	// stableInterval is how long a pair must have been armed without a change before a failback. A host that keeps
	// failing must not get the primary back.
	stableInterval = 5 * time.Minute
	// maxFailbacks limits the failbacks that start in one scan.
	maxFailbacks = 4
)

// Schedule is a leader's volatile state for drills and failbacks.
type Schedule struct {
	Next       pair.Instant            // when to call Due
	refreshing []pair.ID               // chosen in this scan, and waiting for reports
	refused    map[pair.ID]pair.Reason // in the last scan
}

// NewSchedule returns the schedule of a new leader, which first leaves the hosts time to report.
func NewSchedule(now pair.Instant) Schedule { return Schedule{Next: now.Add(scanInterval)} }

// IsRefreshing reports whether the next call of Due only continues a scan, and so needs no new probe of the nodes.
func (s Schedule) IsRefreshing() bool { return len(s.refreshing) > 0 }

// Needs reports whether the next call of Due needs a pair.
func (s Schedule) Needs(r *pair.Record, wall int64) bool {
	return (!s.IsRefreshing() || slices.Contains(s.refreshing, r.ID)) && dueRequests(r, wall) != nil
}

// Obstacle is why a drill or a failback has not started in its window.
type Obstacle struct {
	Pair    string
	Drill   bool
	Refusal *pair.Refusal
}

// Due returns the actions that start drills and failbacks now, and the obstacles that are new since the last scan. The
// least recently drilled pairs go first, because a window may be too short for all.
func Due(v View, s Schedule, pairs []*campaign.Pair) (next Schedule, acts []campaign.Action, news []Obstacle) {
	next = NewSchedule(v.Now)
	pairs = slices.DeleteFunc(slices.Clone(pairs), func(p *campaign.Pair) bool { return !s.Needs(&p.Record, v.Wall) })
	slices.SortFunc(pairs, func(a, b *campaign.Pair) int {
		return cmp.Or(cmp.Compare(lastDrill(&a.Record, v.Wall), lastDrill(&b.Record, v.Wall)),
			cmp.Compare(a.Record.Name, b.Record.Name))
	})
	drilled := slices.Collect(v.Drilled)
	failbacks := 0
	checkCampaigns := v.indexCampaigns()
	next.refused = map[pair.ID]pair.Reason{}
	for _, p := range pairs {
		r := &p.Record
		for i, request := range dueRequests(r, v.Wall) {
			_, drill := request.(pair.DrillRequest)
			if !drill && failbacks == maxFailbacks {
				break
			}
			v.Drilled = slices.Values(drilled)
			if bad := cmp.Or(checkCampaigns(r), v.checkAutomatic(p, request)); bad != nil {
				if i == 0 && s.refused[r.ID] != bad.Reason {
					news = append(news, Obstacle{r.Name, drill, bad})
				}
				next.refused[r.ID] = cmp.Or(next.refused[r.ID], bad.Reason)
				continue
			}
			if drill {
				drilled = append(drilled, *r)
			} else {
				failbacks++
			}
			acts = append(acts, next.submitWhenCurrent(p, request, v.Now))
			break
		}
	}
	if s.IsRefreshing() {
		next.refused = s.refused
	}
	return next, acts, news
}

func (v *View) checkAutomatic(p *campaign.Pair, request pair.AdminRequest) *pair.Refusal {
	if bad := Admit(*v, *p, Request{Request: request, Automatic: true}).Refusal(); bad != nil {
		return bad
	}
	return pair.CheckRequest(p.Record, p.Watch, request, v.Now)
}

func (s *Schedule) submitWhenCurrent(p *campaign.Pair, request pair.AdminRequest, now pair.Instant) campaign.Action {
	if p.Watch.ReportsCurrentFor(p.Record, request, now) {
		return campaign.Submit{Pair: p.Record.ID, Request: request}
	}
	s.Next = now.Add(refreshInterval)
	s.refreshing = append(s.refreshing, p.Record.ID)
	return campaign.Refresh{Pair: p.Record.ID}
}

// indexCampaigns returns a check that refuses a pair while a running campaign works on it or on one of its hosts. That
// campaign may be moving the primary the other way.
func (v *View) indexCampaigns() func(*pair.Record) *pair.Refusal {
	pairs := map[pair.ID]string{}
	hosts := map[pair.HostID]string{}
	for _, c := range v.Campaigns {
		if !c.UnderWay() || c.IsEarly(v.Wall) {
			continue
		}
		for _, host := range c.Hosts {
			hosts[host] = c.ID
		}
		for _, s := range c.Steps {
			pairs[s.Pair] = c.ID
			if s.Pair == "" {
				hosts[s.Host] = c.ID
			}
		}
	}
	return func(r *pair.Record) *pair.Refusal {
		id := pairs[r.ID]
		for _, m := range r.Hosts() {
			id = cmp.Or(id, hosts[m.Host])
		}
		if id == "" {
			return nil
		}
		return &pair.Refusal{Reason: campaign.ReasonUnderWay, Detail: "campaign " + id + " is running"}
	}
}

// dueRequests returns what the open windows of an idle pair call for. A failback goes first, because a drill would use
// up its window.
func dueRequests(r *pair.Record, wall int64) (due []pair.AdminRequest) {
	if isFailbackDue(r, wall) {
		due = append(due, pair.SwitchoverRequest{Target: r.Mirror, Reason: "failback to the preferred primary"})
	}
	if opened, open := r.Policy.Drills.Opened(wall); open && lastDrill(r, wall) < opened {
		due = append(due, pair.DrillRequest{Degree: r.Policy.Drills.Degree, Reason: "weekly window"})
	}
	if due != nil && r.Activities() != nil {
		return nil
	}
	return due
}

// isFailbackDue treats a window in which a procedure or a failover has ended as over: a failback neither repeats after
// a failure nor undoes an operator's switchover at once.
func isFailbackDue(r *pair.Record, wall int64) bool {
	if r.Policy.Preference.Host != r.Mirror || !r.Armed() {
		return false
	}
	w, _ := protocol.ParseWindow(r.Policy.Preference.Window)
	opened, open := w.Opened(wall)
	return open && wall-r.Changed >= stableInterval.Milliseconds() && (r.Last == nil || r.Last.Ended < opened)
}

func lastDrill(r *pair.Record, wall int64) int64 {
	if r.Drilled > wall { // recorded by a clock that was ahead
		return 0
	}
	return r.Drilled
}
