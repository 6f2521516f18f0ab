package view

import (
	"fmt"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Rehearsal describes a drill's steps and its effect on clients.
type Rehearsal struct {
	How   string // as in "a drill of sales by a switchover and back"
	Steps []string
	Cost  string
}

// RehearsalOf describes a planned drill.
func RehearsalOf(d *witnessv1.ExplainDrillResponse) Rehearsal {
	primary := d.GetPair().GetPrimary()
	mirror := d.GetPair().GetMirror()
	r := Rehearsal{
		How: "by a switchover and back",
		Steps: []string{
			"a test client on " + mirror + " commits numbered rows to its own small table on the current primary",
			primary + " shuts down cleanly and hands over to " + mirror,
			mirror + " is primary for at least 5s, while " + primary + " becomes its mirror",
			"the pair switches back to " + primary,
			"the test client verifies every acknowledged row, and drops its table",
		},
		Cost: fmt.Sprintf("clients are disconnected twice, with write downtime of about %s, and about %s on failback; "+
			"until %s has rejoined, %s has no standby", Duration(d.GetAway().AsDuration()),
			Duration(d.GetHome().AsDuration()), primary, mirror),
	}
	if d.GetPair().GetPolicy().GetStrict() {
		r.Cost += ", and commits wait because the pair is strict"
	}
	if silence := d.GetSilence().AsDuration(); silence > 0 {
		r.How = "with " + primary + "'s plug pulled"
		r.Steps[1] = fmt.Sprintf("the agent of %s stops reporting on the pair for %s, as if the host had failed; its "+
			"lease expires, its port is closed, its database is killed, and %s takes over", primary, Duration(silence), mirror)
		r.Steps[2] += ", by a rewind or a new clone if necessary"
	}
	return r
}

// DrillPlan shows a drill's steps, its expected downtime, and whether it can start.
func (v View) DrillPlan(d *witnessv1.ExplainDrillResponse) string {
	r := RehearsalOf(d)
	var b strings.Builder
	b.WriteString(v.renderHeader(d.GetPair().GetAsOf()) + "\n\n")
	b.WriteString(v.renderParagraph("a drill of "+d.GetPair().GetName()+" "+r.How+" would do this:", "", table.Plain))
	for i, step := range r.Steps {
		b.WriteString(v.renderParagraph(fmt.Sprintf("%d. %s", i+1, step), "   ", table.Plain))
	}
	v.Verbose = true // a dry run is evidence of what was checked
	b.WriteString(v.renderParagraph(r.Cost, "", table.Strong) + "\n" +
		v.renderQuestion(d.GetPair(), d.GetVerdict().GetQuestion(), d.GetVerdict()))
	return b.String()
}

// Drills shows the commands that start a drill, after a dry run.
func (v View) Drills(pair string) string {
	return v.SwitchoverDrill(pair) + commandLine("witnessctl pair drill "+pair+" --pull-plug")
}

// SwitchoverDrill is [View.Drills] for a strict pair, which allows no other drill.
func (v View) SwitchoverDrill(pair string) string {
	return "\n" + v.renderParagraph("this was a dry run; to start a drill:", "", table.Plain) +
		commandLine("witnessctl pair drill "+pair+" --switchover")
}

// The events that end a drill.
const (
	drillDone   = "DRILL_DONE"
	drillFailed = "DRILL_FAILED"
)

// EndsDrill reports whether an event is the end of a drill.
func EndsDrill(e *witnessv1.Event) bool {
	return e.GetKind() == drillDone || e.GetKind() == drillFailed
}

// DrillDone reports whether an event is the end of a completed drill.
func DrillDone(e *witnessv1.Event) bool { return e.GetKind() == drillDone }

// Drill describes a running drill.
func (v View) Drill(d *witnessv1.Drill, now *witnessv1.AsOf) string {
	waits := map[witnessv1.DrillStep]string{
		witnessv1.DrillStep_DRILL_STEP_WRITER: "the test client on " + d.GetWriter() + " starts",
		witnessv1.DrillStep_DRILL_STEP_AWAY:   d.GetWriter() + " takes over from " + d.GetHome(),
		witnessv1.DrillStep_DRILL_STEP_RETURN: d.GetHome() + " rejoins as the mirror",
		witnessv1.DrillStep_DRILL_STEP_HOME:   "the pair switches back to " + d.GetHome(),
		witnessv1.DrillStep_DRILL_STEP_COUNT:  "the test client verifies its rows",
	}[d.GetStep()]
	if d.GetTrouble() != "" {
		waits += "; aborting: " + d.GetTrouble()
	}
	return fmt.Sprintf("%s (%s), started %s%s", waits, d.GetId(), v.formatTimeAgo(d.GetStarted(), now),
		requestedBy(d.GetBy(), d.GetReason()))
}

// plugSilence is how long a drill keeps a host silent, as in pair.Record.Silence.
func plugSilence(p *witnessv1.Pair) time.Duration {
	return 2*p.GetLongestLease().AsDuration() + 5*time.Second
}

// AbortedDrill says what still follows from an aborted drill, and how to switch back; "" if nothing does.
func (v View) AbortedDrill(p *witnessv1.Pair) string {
	d := p.GetDrill()
	text := ""
	switch {
	case d.GetTrouble() == "":
		return ""
	case d.GetDegree() == witnessv1.DrillDegree_DRILL_DEGREE_PLUG:
		text = fmt.Sprintf("a plug that is already pulled stays pulled for %v: %s then takes over, and %s returns by itself "+
			"as its mirror. ", plugSilence(p), d.GetWriter(), d.GetHome())
	case foregroundProcedure(p) != nil:
		text = "the switchover that has begun continues. "
	case p.GetPrimary() == d.GetHome():
		return ""
	}
	text += "The drill starts no failback. If " + d.GetWriter() + " stays the primary, switch back with:"
	return v.renderParagraph("note: "+text, "  ", table.Warn) +
		commandLine("witnessctl pair switchover "+p.GetName()+" --to "+d.GetHome())
}
