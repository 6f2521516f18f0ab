package view

import (
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Rehearsal is what a drill would do, and what clients would notice of it.
type Rehearsal struct {
	How   string // as in "a drill of sales by a switchover and back"
	Steps []string
	Cost  string
}

// RehearsalOf tells it of a drill that has not begun.
func RehearsalOf(d *witnessv1.ExplainDrillResponse) Rehearsal {
	primary, mirror := d.GetPair().GetPrimary(), d.GetPair().GetMirror()
	r := Rehearsal{
		How: "by a switchover and back",
		Steps: []string{
			"a writer on " + mirror + " commits numbered rows to a small table of its own, wherever the primary is",
			primary + " stops in order and hands over to " + mirror,
			mirror + " serves for at least 5s, while " + primary + " becomes its mirror",
			"a switchover brings the primary home to " + primary,
			"the writer looks every acknowledged row up, and drops its table",
		},
		Cost: fmt.Sprintf("clients lose their connections twice, and cannot write for about %s, and about %s on the way "+
			"home; until %s is a mirror again, nothing could take over from %s", Duration(d.GetAway().AsDuration()),
			Duration(d.GetHome().AsDuration()), primary, mirror),
	}
	if silence := d.GetSilence().AsDuration(); silence > 0 {
		r.How = "with " + primary + "'s plug pulled"
		r.Steps[1] = fmt.Sprintf("the agent of %s says nothing of the pair for %s, as if the host were lost; its right runs "+
			"out, its port closes, its database is killed, and %s takes over", primary, Duration(silence), mirror)
		r.Steps[2] += ", by a rewind or a new copy if it must"
	}
	return r
}

// DrillPlan is what a drill would do and cost, and whether it may begin.
func (v View) DrillPlan(d *witnessv1.ExplainDrillResponse) string {
	r := RehearsalOf(d)
	var b strings.Builder
	b.WriteString(v.header(d.GetPair().GetAsOf()) + "\n\n")
	b.WriteString(v.paragraph("a drill of "+d.GetPair().GetName()+" "+r.How+" would do this:", "", table.Plain))
	for i, step := range r.Steps {
		b.WriteString(v.paragraph(fmt.Sprintf("%d. %s", i+1, step), "   ", table.Plain))
	}
	b.WriteString(v.paragraph(r.Cost, "", table.Strong) + "\n" + v.question(d.GetVerdict()))
	return b.String()
}

// Drills are the commands that begin one, for who has seen a drill on paper.
func (v View) Drills(pair string) string {
	return "\n" + v.paragraph("nothing was begun: this was a drill on paper; to begin one:", "", table.Plain) +
		toCopy("witnessctl pair drill "+pair+" --switchover") + toCopy("witnessctl pair drill "+pair+" --pull-plug")
}

// The events that end a drill.
const (
	drillDone   = "DRILL_DONE"
	drillFailed = "DRILL_FAILED"
)

// EndsDrill says whether an event is the end of a drill, and DrillDone whether that drill came to its end.
func EndsDrill(e *witnessv1.Event) bool {
	return e.GetKind() == drillDone || e.GetKind() == drillFailed
}

// DrillDone says whether the drill that an event ends did all that it was for.
func DrillDone(e *witnessv1.Event) bool { return e.GetKind() == drillDone }

// Drill tells of the one that is under way.
func (v View) Drill(d *witnessv1.Drill, now *witnessv1.AsOf) string {
	waits := map[witnessv1.DrillStep]string{
		witnessv1.DrillStep_DRILL_STEP_WRITER: "the writer on " + d.GetWriter() + " begins",
		witnessv1.DrillStep_DRILL_STEP_AWAY:   d.GetWriter() + " takes over from " + d.GetHome(),
		witnessv1.DrillStep_DRILL_STEP_RETURN: d.GetHome() + " becomes a mirror that could take over",
		witnessv1.DrillStep_DRILL_STEP_HOME:   "the primary comes home to " + d.GetHome(),
		witnessv1.DrillStep_DRILL_STEP_COUNT:  "the writer looks its rows up",
	}[d.GetStep()]
	if d.GetTrouble() != "" {
		waits += "; it ends before its time: " + d.GetTrouble()
	}
	return fmt.Sprintf("%s (%s), started %s%s", waits, d.GetId(), v.since(d.GetStarted(), now),
		asked(d.GetBy(), d.GetReason()))
}
