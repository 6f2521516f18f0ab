package pair

import "github.com/witnessd/witnessd/internal/protocol"

// This file holds the replicated state of a drill, the commands that change it, and the hosts' tasks. The
// sentences here are composed during Apply; see [Record.Apply] before changing them.

// Degree is the kind of drill.
type Degree int

// The degrees.
const (
	DegreeSwitchover Degree = iota + 1 // a switchover to the mirror and back
	DegreePlug                         // the primary's agent stops reporting, as if its host had lost power
)

// String names the degree.
func (d Degree) String() string { return enumName([]string{"switchover", "plug"}, int(d)) }

// DrillStep is what a drill waits for.
type DrillStep int

// The steps of a drill, in their order.
const (
	DrillWriter DrillStep = iota + 1 // the writer's first row is acknowledged
	DrillAway                        // the mirror is primary
	DrillReturn                      // the former primary is its mirror, and could take over
	DrillHome                        // the former primary is primary again
	DrillCount                       // the writer has verified its rows
)

// String names the step.
func (s DrillStep) String() string {
	return enumName([]string{"writer", "away", "return", "home", "count"}, int(s))
}

// Drill is a running drill. It is part of the record so that a new leader can continue or end it (rule R13).
type Drill struct {
	ID      string
	Degree  Degree
	Step    DrillStep
	Epoch   protocol.Epoch // the epoch in which the step began
	Home    HostID         // the original primary
	Writer  HostID         // the original mirror
	By      string
	Reason  string
	Started int64 // wall-clock milliseconds, for display only
	// Trouble is set if the drill was aborted. The drill then only waits for the writer to finish.
	Trouble *DrillFailure
	// AcceptDiscard is as in Procedure.
	AcceptDiscard bool
}

// DrillFailure is the reason why a drill was aborted.
type DrillFailure struct {
	Reason Reason
	Detail string
}

func (r *Record) startDrill(b StartDrill) (Fact, *Refusal) {
	d := b.Drill
	switch {
	case r.Stage != StageReady:
		return Fact{}, refuse(ReasonForming, "", "pair %s is %v", r.Name, r.Stage)
	case r.Procedure != nil:
		return Fact{}, r.refuseBusy()
	case r.Drill != nil:
		return Fact{}, refuse(ReasonDrillUnderWay, "wait for it to finish", "drill %s of pair %s is under way", r.Drill.ID,
			r.Name)
	case d.Epoch != r.Epoch || d.Home != r.Primary || d.Writer != r.Mirror:
		return Fact{}, refuse(ReasonStaleEpoch, reloadAndRetry, "the request is based on epoch %d of pair %s, which is now "+
			"at %d", d.Epoch,
			r.Name, r.Epoch)
	}
	r.Drill = &d
	r.Drilled = d.Started
	return d.newFact(r, FactDrillStarted, "%s: %s", d.titleText(), orNone(d.Reason)), nil
}

func (r *Record) stepDrill(b StepDrill) (Fact, *Refusal) {
	if r.Drill == nil || r.Drill.ID != b.ID {
		return Fact{}, r.noDrill(b.ID)
	}
	d := *r.Drill
	d.Step = b.Step
	d.Epoch = r.Epoch
	if d.Trouble == nil {
		d.Trouble = b.Trouble
	}
	r.Drill = &d
	return d.newFact(r, FactDrillStepped, "%s: %v (%s)", d.titleText(), d.Step, b.Cause), nil
}

func (r *Record) endDrill(b EndDrill) (Fact, *Refusal) {
	if r.Drill == nil || r.Drill.ID != b.ID {
		return Fact{}, r.noDrill(b.ID)
	}
	kind := FactDrillDone
	end := "done"
	if !b.Done {
		kind = FactDrillFailed
		end = "not finished"
	}
	f := r.Drill.newFact(r, kind, "%s %s: %s", r.Drill.titleText(), end, b.Detail)
	r.Drill = nil
	r.DrillDone = b.Done
	return f, nil
}

func (r *Record) noDrill(id string) *Refusal {
	return refuse(ReasonNoDrill, "", "drill %s is not under way for pair %s", id, r.Name)
}

// dropDrill ends the drill if a command has taken the pair out of StageReady or replaced one of its hosts.
func (r *Record) dropDrill() []Fact {
	if r.Drill == nil || (r.Stage == StageReady && r.memberIndex(r.Drill.Writer) >= 0 &&
		r.memberIndex(r.Drill.Home) >= 0) {
		return nil
	}
	d := r.Drill
	r.Drill = nil
	r.DrillDone = false
	return []Fact{d.newFact(r, FactDrillFailed, "%s not finished: the pair was changed", d.titleText())}
}

func (d *Drill) titleText() string {
	if d.Degree == DegreePlug {
		return "drill with " + string(d.Home) + "'s plug pulled"
	}
	return "drill to " + string(d.Writer) + " and back"
}

func (d *Drill) newFact(r *Record, kind FactKind, format string, args ...any) Fact {
	f := r.newFact(kind, d.Home, format, args...)
	f.Procedure = d.ID
	f.By = d.By
	return f
}

// DrillTask is a host's current task in a drill.
type DrillTask int

// The tasks.
const (
	TaskNone  DrillTask = iota
	TaskOpen            // create the writer's table
	TaskWrite           // start writing
	TaskGoOn            // keep writing
	TaskCount           // verify the rows and drop the table
	TaskFall            // stop reporting
)

// DrillTaskOf returns a host's current task in the running drill.
func (r Record) DrillTaskOf(h HostID) DrillTask {
	d := r.Drill
	switch {
	case d == nil, r.IsReplica(h):
		return TaskNone
	case h == d.Writer && d.Step == DrillWriter:
		return TaskWrite
	case h == d.Writer && d.Step == DrillCount:
		return TaskCount
	case h == d.Writer:
		return TaskGoOn
	case d.Step == DrillWriter:
		return TaskOpen
	case d.Step == DrillAway && d.Degree == DegreePlug && r.Epoch == d.Epoch:
		return TaskFall
	default:
		return TaskNone
	}
}
