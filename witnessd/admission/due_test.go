package admission

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

func newRecord() pair.Record {
	return pair.Record{
		Stage: pair.StageReady, Mode: pair.ModeAutomatic, Right: pair.RightLeased, Primary: "b", Mirror: "a",
		Members: [2]pair.Member{{Host: "a"}, {Host: "b"}},
		Policy:  pair.Policy{Preference: pair.Preference{Host: "a", Window: "sat 22:00-02:00"}},
	}
}

func TestIsDue(t *testing.T) {
	now := time.Date(2027, 1, 3, 1, 0, 0, 0, time.UTC) // a Sunday
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	setWindow := func(text string) func(*pair.Record) {
		return func(r *pair.Record) { r.Policy.Preference.Window = text }
	}
	for name, c := range map[string]struct {
		change func(*pair.Record)
		want   bool
	}{
		"open since yesterday":    {setWindow("Fri,Sat 22:00-02:00"), true},
		"opens now":               {setWindow("daily 01:00-02:00"), true},
		"closes now":              {setWindow("daily 00:00-01:00"), false},
		"opens tonight":           {setWindow("sun 22:00-02:00"), false},
		"no window":               {setWindow(""), false},
		"already primary":         {func(r *pair.Record) { r.Primary, r.Mirror = "a", "b" }, false},
		"exposed":                 {func(r *pair.Record) { r.Right = pair.RightSole }, false},
		"in a drill":              {func(r *pair.Record) { r.Drill = &pair.Drill{} }, false},
		"just armed":              {func(r *pair.Record) { r.Changed = ago(time.Minute) }, false},
		"procedure in the window": {func(r *pair.Record) { r.Last = &pair.Outcome{Ended: ago(2 * time.Hour)} }, false},
		"procedure before it":     {func(r *pair.Record) { r.Last = &pair.Outcome{Ended: ago(4 * time.Hour)} }, true},
	} {
		r := newRecord()
		if c.change(&r); NewSchedule(0).Needs(&r, now.UnixMilli()) != c.want {
			t.Errorf("%s: want %v", name, c.want)
		}
	}
}

func TestDue(t *testing.T) {
	drill := func(_ *View, p *campaign.Pair) {
		p.Record.Policy.Preference = pair.Preference{}
		p.Record.Policy.Drills = pair.Window{Degree: pair.DegreeSwitchover, Day: 7, To: 120}
	}
	runOn := func(host pair.HostID) func(*View, *campaign.Pair) {
		return func(v *View, _ *campaign.Pair) {
			v.Campaigns = []campaign.Campaign{{ID: "x", Kind: campaign.Run, Steps: []campaign.Step{{Host: host}}}}
		}
	}
	for name, c := range map[string]struct {
		change            func(*View, *campaign.Pair)
		starts, obstacles int
	}{
		"campaign elsewhere": {runOn("z"), maxFailbacks, 0},
		"campaign here":      {runOn("a"), 0, 6},
		"node down":          {func(v *View, _ *campaign.Pair) { v.NodeProblem = &pair.Refusal{Reason: "DOWN"} }, 0, 6},
		"warning":            {func(_ *View, p *campaign.Pair) { p.Watch.Seen[0].Report.Engine.Warning = "full" }, 0, 6},
		"drills in one site": {drill, 1, 5},
		"paused":             {func(v *View, p *campaign.Pair) { drill(v, p); p.Record.Mode = pair.ModeManual }, 0, 6},
	} {
		v, pairs := newView(), []*campaign.Pair{}
		for i, letter := range "uvwxyz" {
			pairs = append(pairs, newPair(t, string(letter)))
			c.change(&v, pairs[i])
		}
		s, acts, news := Due(v, Schedule{}, pairs)
		if _, _, again := Due(v, s, pairs); len(acts) != c.starts || len(news) != c.obstacles || again != nil {
			t.Errorf("%s: got %v and %v, then %v; want %d and %d", name, acts, news, again, c.starts, c.obstacles)
		}
	}
}

// TestDueAsksForReports: in a large fleet, the mirror may have died since its last report.
func TestDueAsksForReports(t *testing.T) {
	v, p := newView(), newPair(t, "sales")
	report := func() {
		for _, seen := range p.Watch.Seen {
			seen.Report.Sequence, seen.Report.Interval = seen.Report.Sequence+1, 10*time.Second
			p.Watch, _ = pair.Step(p.Record, p.Watch, &pair.ReportReceived{Report: seen.Report, Receipt: v.Now}, v.Now)
		}
	}
	report()
	v.Now = v.Now.Add(5 * time.Second)
	s, acts, news := Due(v, Schedule{}, []*campaign.Pair{p})
	if len(acts) != 1 || acts[0] != (campaign.Refresh{Pair: "sales"}) || s.Next != v.Now.Add(refreshInterval) {
		t.Fatalf("got %v and %v, want a refresh", acts, news)
	}
	report()
	if s, acts, _ = Due(v, s, []*campaign.Pair{p}); len(acts) != 1 || s.IsRefreshing() {
		t.Errorf("got %v, want the failback", acts)
	}
}
