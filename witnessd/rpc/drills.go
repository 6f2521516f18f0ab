package rpc

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/arbiter"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// ExplainDrill is the dry run of a drill.
func (a adminService) ExplainDrill(
	ctx context.Context, req *witnessv1.ExplainDrillRequest,
) (*witnessv1.ExplainDrillResponse, error) {
	live, err := a.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	away, home := pair.DrillEstimate(live.Record, live.Watch, pair.Degree(req.GetDegree()))
	m := &witnessv1.ExplainDrillResponse{
		Pair: a.pairMessage(live, a.asOf(false)), Verdict: fromVerdict(a.drillVerdict(ctx, live)), Away: durationpb.New(away),
		Home: durationpb.New(home),
	}
	if pair.Degree(req.GetDegree()) == pair.DegreePlug {
		m.Silence = durationpb.New(live.Record.Silence())
	}
	return m, nil
}

// drillVerdict adds what a pair by itself cannot know. What can change between the question and the order is looked at
// once more where the order is decided.
func (s *Server) drillVerdict(ctx context.Context, live arbiter.Live) pair.Verdict {
	v := pair.DrillVerdict(live.Record, live.Watch, live.Now)
	var clash *pair.Refusal
	for r := range s.ledger.All() {
		if r.Drill != nil && r.ID != live.Record.ID && clash == nil {
			if clash = live.Record.Clash(r); clash != nil && !s.mayTouch(callerOf(ctx), r.ID) {
				clash.Detail = "another pair is being drilled there"
			}
		}
	}
	for _, more := range []struct {
		name, good string
		bad        *pair.Refusal
	}{
		{"every node reads drills", "all do", s.tooOld(s.ledger.Drills(), "drills")},
		{"no host is drained", "neither is", arbiter.Drained(s.ledger, live.Record.Primary, live.Record.Mirror)},
		{"no other drill in the site", "there is none", clash},
		{"witness is well", "every node answers", s.unwell(ctx)},
	} {
		p := pair.Precondition{Name: more.name, OK: more.bad == nil, Detail: more.good}
		if more.bad != nil {
			p.Reason, p.Detail = more.bad.Reason, more.bad.Detail
		}
		v.Preconditions = append(v.Preconditions, p)
	}
	return v
}

// unwell returns a refusal if a node is unreachable or has a certificate problem. A drill needs no spare node,
// but losing another node during it could cost the quorum.
func (s *Server) unwell(ctx context.Context) *pair.Refusal {
	var wrong []string
	for _, n := range (witnessService{Server: s}).queryNodes(ctx) {
		switch {
		case !n.GetReachable():
			wrong = append(wrong, n.GetId()+" is unreachable")
		case n.GetCertificateTrouble() != "":
			wrong = append(wrong, n.GetId()+": "+n.GetCertificateTrouble())
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	return &pair.Refusal{Reason: reasonNodeBehind, Detail: strings.Join(wrong, "; "), Do: "see witnessctl status"}
}

// StartDrill starts a drill if all preconditions hold.
func (a adminService) StartDrill(
	ctx context.Context, req *witnessv1.StartDrillRequest,
) (*witnessv1.StartDrillResponse, error) {
	live, err := a.readPair(ctx, req.GetPair())
	if err != nil {
		return nil, err
	}
	if bad := a.drillVerdict(ctx, live).Refusal(); bad != nil {
		bad.Do = "fix that first; see witnessctl pair drill " + live.Record.Name
		return nil, a.refused(bad, live.Record.Name)
	}
	m, _, err := a.submitChange(ctx, req, pair.Record{}, pair.WishDrill{
		Degree: pair.Degree(req.GetDegree()), By: req.GetBy(), Reason: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	return &witnessv1.StartDrillResponse{Drill: m.GetDrill().GetId(), Pair: m}, nil
}

// StopDrill stops a drill early.
func (a adminService) StopDrill(
	ctx context.Context, req *witnessv1.StopDrillRequest,
) (*witnessv1.StopDrillResponse, error) {
	m, _, err := a.submitChange(ctx, req, pair.Record{}, pair.WishStopDrill{By: req.GetBy()})
	if err != nil {
		return nil, err
	}
	return &witnessv1.StopDrillResponse{Pair: m}, nil
}

// windowsEvery is how often a leader looks for pairs whose weekly window is open.
const windowsEvery = 20 * time.Second

// KeepWindows drills pairs in their weekly windows, each once, for as long as this node leads: first those whose last
// drill is the longest ago, for a window may be too short for all. A pair that is not ready is tried again until its
// window closes; the log says why not.
func (s *Server) KeepWindows(ctx context.Context) {
	said := map[pair.ID]pair.Reason{}
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(windowsEvery):
		}
		now := s.wall()
		last := func(r pair.Record) int64 {
			if r.Drilled > now { // by a clock that was ahead
				return 0
			}
			return r.Drilled
		}
		var due []pair.Record
		for r := range s.ledger.All() {
			opened, open := r.Policy.Drills.Opened(now)
			if !open || last(r) >= opened || r.Drill != nil {
				delete(said, r.ID)
				continue
			}
			due = append(due, r)
		}
		slices.SortStableFunc(due, func(a, b pair.Record) int { return cmp.Compare(last(a), last(b)) })
		for _, r := range due {
			bad := s.drillInWindow(ctx, r)
			if bad != nil && said[r.ID] != bad.Reason && ctx.Err() == nil {
				s.log.WarnContext(ctx, "no drill yet in the pair's window", "pair", r.Name, "reason", bad.Reason, "why", bad.Detail)
				said[r.ID] = bad.Reason
			}
		}
	}
}

func (s *Server) drillInWindow(ctx context.Context, r pair.Record) *pair.Refusal {
	t, err := s.term()
	if err != nil {
		return &pair.Refusal{Reason: reasonNotLeader, Detail: err.Error()}
	}
	all, err := t.Look(ctx, string(r.ID))
	if err == nil {
		if bad := s.drillVerdict(ctx, all[0]).Refusal(); bad != nil {
			return bad
		}
		_, err = t.Ask(ctx, arbiter.Ask{Pair: string(r.ID), Revision: all[0].Record.Revision,
			Wish: pair.WishDrill{Degree: r.Policy.Drills.Degree, Reason: "weekly window"}})
	}
	if err != nil {
		return &pair.Refusal{Reason: reasonOf(s.failure(err, r.Name)), Detail: err.Error()}
	}
	return nil
}

func fromDrill(d *pair.Drill) *witnessv1.Drill {
	if d == nil {
		return nil
	}
	m := &witnessv1.Drill{
		Id: d.ID, Degree: witnessv1.DrillDegree(d.Degree), Step: witnessv1.DrillStep(d.Step), Home: string(d.Home),
		Writer: string(d.Writer), By: d.By, Reason: d.Reason, Started: timestamp(d.Started),
	}
	if d.Trouble != nil {
		m.Trouble = d.Trouble.Detail
	}
	return m
}

// fromDrillTask returns a host's task in the running drill, or nil if it has none.
func fromDrillTask(r pair.Record, host pair.HostID) *witnessv1.DrillOrder {
	task := r.DrillTaskOf(host)
	if task == pair.TaskNone {
		return nil
	}
	m := &witnessv1.DrillOrder{Drill: r.Drill.ID, Task: witnessv1.DrillTask(task)}
	if task == pair.TaskFall {
		m.Silence = durationpb.New(r.Silence())
	}
	return m
}

// toDrilled converts a host's drill state. Agents of older releases send none.
func toDrilled(m *witnessv1.DrillState) pair.Drilled {
	if m == nil {
		return pair.Drilled{}
	}
	d := pair.Drilled{
		Knows: true, Unable: cutTo(m.GetUnable(), maxHookText), Drill: cutTo(m.GetDrill(), maxWord), Writing: m.GetWriting(),
		Counted: m.GetCounted(), Trouble: cutTo(oneLine(m.GetTrouble()), maxHookText), Rows: clampCount(m.GetRows()),
		Lost: clampCount(m.GetLost()), Twice: clampCount(m.GetTwice()), Loss: m.GetLoss().AsDuration(),
	}
	if outages := m.GetOutages(); len(outages) > 0 {
		d.Away = outages[0].AsDuration()
		if last := len(outages) - 1; last > 0 {
			d.Home = outages[last].AsDuration()
		}
	}
	return d
}

// clampCount limits an untrusted number to a range that can be stored.
func clampCount(n uint64) int { return int(min(n, 1<<40)) }

func fromWindow(w pair.Window) *witnessv1.DrillWindow {
	if w == (pair.Window{}) {
		return nil
	}
	return &witnessv1.DrillWindow{Degree: witnessv1.DrillDegree(w.Degree), Day: uint32(w.Day), From: uint32(w.From),
		To: uint32(w.To)}
}

func toWindow(m *witnessv1.DrillWindow) pair.Window {
	if m.GetDay() == 0 {
		return pair.Window{}
	}
	return pair.Window{Degree: pair.Degree(m.GetDegree()), Day: int(m.GetDay()), From: int(m.GetFrom()),
		To: int(m.GetTo())}
}
