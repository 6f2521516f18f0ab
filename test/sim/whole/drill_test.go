package whole

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

var _ engine.Driller = memoryEngine{}

// OpenDrill forgets the rows of an earlier drill: here each is a commit like any other.
func (e memoryEngine) OpenDrill(context.Context, string) error {
	e.d.w.mu.Lock()
	defer e.d.w.mu.Unlock()
	e.d.books.drilled = map[uint64]int64{}
	return nil
}

func (e memoryEngine) DrillAt(address, _ string) engine.DrillTable {
	for _, d := range e.d.books.copies {
		if d.address == address {
			return drillTable{d}
		}
	}
	return nil
}

type drillTable struct{ d *database }

func (t drillTable) Write(_ context.Context, row int64) error {
	id, ok := t.d.commit()
	if !ok {
		return engine.ErrNoPrimary
	}
	t.d.w.mu.Lock()
	defer t.d.w.mu.Unlock()
	if t.d.books.drilled == nil {
		return errors.New("there is no table")
	}
	t.d.books.drilled[id] = row
	return nil
}

func (t drillTable) Rows(context.Context) (rows []int64, _ error) {
	t.d.w.mu.Lock()
	defer t.d.w.mu.Unlock()
	for _, id := range t.d.log {
		if row, is := t.d.books.drilled[id]; is {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

func (t drillTable) Drop(context.Context) error {
	t.d.w.mu.Lock()
	defer t.d.w.mu.Unlock()
	t.d.books.drilled = nil
	return nil
}

func (t drillTable) Close(context.Context) {}

// startDrill starts a drill of sales, and waits until it reaches a step.
func (p *scenarioRun) startDrill(degree witnessv1.DrillDegree, step witnessv1.DrillStep) {
	p.t.Helper()
	p.waitUntil("nothing blocks a drill", time.Minute, func() bool {
		m, err := p.admin(p.waitForLeader().id).ExplainDrill(p.t.Context(), &witnessv1.ExplainDrillRequest{
			Pair: "sales", Degree: degree,
		})
		return err == nil && m.GetVerdict().GetOk()
	})
	p.from = p.now()
	_, err := p.admin(p.waitForLeader().id).StartDrill(p.t.Context(), &witnessv1.StartDrillRequest{
		Pair: "sales", Degree: degree, By: "test",
	})
	if err != nil {
		p.t.Fatal(err)
	}
	p.waitUntil("the drill is at "+step.String(), time.Minute, func() bool { return p.drilling().GetStep() == step })
}

func (p *scenarioRun) drilling() *witnessv1.Drill {
	if n := p.currentLeader(); n != nil {
		return p.localRecord(n, "sales").GetDrill()
	}
	return nil
}

// waitForDrill waits for the drill to finish and returns its event.
func (p *scenarioRun) waitForDrill(limit time.Duration) *witnessv1.Event {
	p.t.Helper()
	var last *witnessv1.Event
	p.waitUntil("the drill has ended", limit, func() bool {
		n := p.currentLeader()
		if n == nil {
			return false
		}
		m, err := p.admin(n.id).ListEvents(p.t.Context(), &witnessv1.ListEventsRequest{
			Pair: "sales", Lasting: true, Limit: 100,
		})
		i := slices.IndexFunc(m.GetEvents(),
			func(e *witnessv1.Event) bool { return strings.HasPrefix(e.GetKind(), "DRILL_") })
		if err != nil || i < 0 {
			return false
		}
		last = m.GetEvents()[i]
		return true
	})
	p.logf("%s", last)
	if p.sales.drilled != nil {
		p.t.Error("the drill's table is left")
	}
	return last
}

// TestDrills: each kind of drill fails back to the original primary despite witness failures, and measures the
// downtime that clients saw.
func TestDrills(t *testing.T) {
	t.Parallel()
	const plug, planned = witnessv1.DrillDegree_DRILL_DEGREE_PLUG, witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER
	home := func(p *scenarioRun) {
		e := p.waitForDrill(3 * time.Minute)
		if now := p.localRecord(p.waitForLeader(), "sales"); e.GetKind() != "DRILL_DONE" || now.GetPrimary() != p.a.name {
			p.t.Errorf("%v, primary is %s", e, now.GetPrimary())
		}
		p.checkEpoch(2)
		var measured struct {
			Degree string `json:"degree"`
			Away   int64  `json:"outage_ms"`
			Gap    int64  `json:"writer_gap_ms"`
			Home   int64  `json:"home_outage_ms"`
			Rows   int    `json:"rows"`
		}
		if err := json.Unmarshal([]byte(e.GetRequest()), &measured); err != nil || measured.Rows < 100 {
			p.t.Errorf("measured %s, %v", e.GetRequest(), err)
		}
		// Other clients have noticed the same.
		reported, was := time.Duration(max(measured.Gap, measured.Home))*time.Millisecond, p.sales.longestGap(p.from, p.now())
		if off := (reported - was).Abs(); off > 2*writeInterval+agentTick {
			p.t.Errorf("the drill has measured %v, clients %v", reported, was)
		}
		// Unlike the drilled host, a host that is really lost does not accept writes for the rest of its lease.
		want := time.Duration(measured.Gap) * time.Millisecond
		if measured.Degree == "plug" {
			want += leaseDuration - guard
		}
		if away := time.Duration(measured.Away) * time.Millisecond; (away - want).Abs() > guard {
			p.t.Errorf("the drill reports an outage of %v, want %v", away, want)
		}
	}
	runScenarios(t, []scenario{
		{"dry run", "", func(p *scenarioRun) {
			m, err := p.admin(p.waitForLeader().id).ExplainDrill(p.t.Context(), &witnessv1.ExplainDrillRequest{
				Pair: "sales", Degree: plug,
			})
			if err != nil || m.GetAway().AsDuration() < guard || m.GetSilence().AsDuration() < 2*leaseDuration {
				p.t.Errorf("%v, %v", m, err)
			}
			p.checkUnaffected(normalGap)
			p.checkUnchanged()
		}},
		{"dry run of a strict pair", "", func(p *scenarioRun) {
			admin := p.admin(p.waitForLeader().id)
			_, err := admin.SetPolicy(p.t.Context(), &witnessv1.SetPolicyRequest{
				Pair: "sales", Policy: &witnessv1.Policy{Strict: new(true)},
			})
			if err != nil {
				p.t.Fatal(err)
			}
			explain := func(degree witnessv1.DrillDegree) *witnessv1.Verdict {
				m, err := admin.ExplainDrill(p.t.Context(), &witnessv1.ExplainDrillRequest{Pair: "sales", Degree: degree})
				if err != nil {
					p.t.Fatal(err)
				}
				return m.GetVerdict()
			}
			p.waitUntil("a switchover drill is allowed", time.Minute, func() bool { return explain(planned).GetOk() })
			if v := explain(plug); v.GetOk() {
				p.t.Errorf("a drill that would be refused is approved: %v", v)
			}
		}},
		{"switchover and back", "R9 R13", func(p *scenarioRun) {
			p.startDrill(planned, witnessv1.DrillStep_DRILL_STEP_AWAY)
			home(p)
			p.checkGap(0, 5*50*time.Millisecond+promoteTime+agentTick)
		}},
		{"pull the plug", "R1 R5", func(p *scenarioRun) {
			p.startDrill(plug, witnessv1.DrillStep_DRILL_STEP_AWAY)
			p.untilOpen(p.b, 10*time.Second)
			p.fencedAt(p.a, p.a.tap.lastSent(true, true)+leaseDuration-guard)
			home(p)
		}},
		{"pull the plug, leader lost", "R4 R13", func(p *scenarioRun) {
			p.startDrill(plug, witnessv1.DrillStep_DRILL_STEP_AWAY)
			p.waitForLeader().losePower()
			home(p)
		}},
		{"switchover and back, leader lost", "R13", func(p *scenarioRun) {
			p.startDrill(planned, witnessv1.DrillStep_DRILL_STEP_RETURN)
			p.waitForLeader().kill()
			home(p)
		}},
		{"pull the plug, silent agent restarted", "R7 R10", func(p *scenarioRun) {
			p.startDrill(plug, witnessv1.DrillStep_DRILL_STEP_AWAY)
			time.Sleep(time.Second)
			p.a.stopAgent()
			p.a.startAgent()
			p.untilOpen(p.b, 10*time.Second)
			home(p)
		}},
		{"writer's agent restarted", "", func(p *scenarioRun) {
			p.startDrill(planned, witnessv1.DrillStep_DRILL_STEP_RETURN)
			p.b.stopAgent()
			p.b.startAgent()
			if e := p.waitForDrill(time.Minute); e.GetKind() != "DRILL_FAILED" || !strings.Contains(e.GetCause(), "restarted") {
				p.t.Errorf("%v", e)
			}
			p.checkEpoch(1) // the current primary stays
		}},
		{"in the weekly window, once", "", func(p *scenarioRun) {
			now := time.Now().UTC()
			day, minute := uint32(now.Weekday()+6)%7+1, uint32(now.Hour()*60+now.Minute())
			_, err := p.admin(p.waitForLeader().id).SetPolicy(p.t.Context(), &witnessv1.SetPolicyRequest{Pair: "sales",
				Policy: &witnessv1.Policy{Drills: &witnessv1.DrillWindow{Degree: planned, Day: day, From: minute, To: minute +
					30}}})
			if err != nil {
				p.t.Fatal(err)
			}
			home(p)
			time.Sleep(2 * time.Minute)
			p.checkEpoch(2)
		}},
		{"one at a time at a site", "", func(p *scenarioRun) {
			crm := p.addPair("crm", 5433, p.b, p.a)
			p.createPair(crm)
			for _, h := range []*host{p.a, p.b} {
				h.stopAgent()
				h.startAgent()
			}
			p.untilArmed("crm", time.Minute)
			p.startDrill(planned, witnessv1.DrillStep_DRILL_STEP_RETURN)
			_, err := p.admin(p.waitForLeader().id).StartDrill(p.t.Context(), &witnessv1.StartDrillRequest{
				Pair: "crm", Degree: planned,
			})
			if err == nil || !strings.Contains(err.Error(), "pair sales is being drilled") {
				p.t.Errorf("another drill: %v", err)
			}
			home(p)
		}},
	})
}
