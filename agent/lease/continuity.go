package lease

// continuity tells whether a copy is proved to still have every commit that it has confirmed (rule R27). A standby
// that restarts can lose some, to a reverted disk or a purged relay log, and the marks lag too much to show that.
// It decides whether the loss of a change of primary is known, and whether a site standby is trusted.
type continuity uint8

const (
	continuityUnknown continuity = iota // the agent or the standby's server has restarted since it last caught up
	continuityStandby                   // the server has kept running since it last caught up
	continuityPrimary                   // a promotion has applied everything, so a restart no longer matters
)

// trackContinuity takes two consecutive observations. It does not rely on [EngineExited], which omits the stops that
// the agent has caused.
func (s *State) trackContinuity(former, e *Observation) {
	c := &s.data.continuity
	goal := &s.data.catchUp
	restarted := !e.Running || e.Run != former.Run
	if restarted {
		*goal = siteSample{}
	}
	switch {
	case *c != continuityStandby:
	case restarted:
		*c = continuityUnknown
	case e.Role == RolePrimary:
		*c = continuityPrimary
	}
	// Only the witness's marks show what a reconnected mirror lacks: its epoch file may have been reverted with it.
	hasMarkedCommits := s.haveRecord && !e.History.Lacks(s.data.marks.Acknowledged.Point)
	caughtUp := (!s.IsReplica() && hasMarkedCommits) || (goal.position > 0 && goal.isReachedBy(e))
	if caughtUp && e.Following && e.History != nil && s.op != OpFollow { // until then, the primary may be resending
		*c = continuityStandby
	}
}

// noteCatchUpGoal keeps the first position that the primary sends after a restart. It covers what this replica had
// confirmed before. A mark may be too old for that, and a distant replica may never reach the latest position.
func (d *dataState) noteCatchUpGoal(primary *Observation) {
	if d.catchUp.position == 0 || d.catchUp.timeline != primary.Timeline {
		d.catchUp = siteSample{timeline: primary.Timeline, position: primary.Position}
	}
}

// onlyMarksChecked returns [Report.OnlyMarksChecked].
func (s *State) onlyMarksChecked() bool {
	d := &s.data
	exited := d.continuity == continuityStandby && !s.engine.Running
	voided := d.marks.Since > 1 && s.engine.History != nil
	return (d.continuity == continuityUnknown || exited) && (voided || !d.marks.Acknowledged.IsZero())
}
