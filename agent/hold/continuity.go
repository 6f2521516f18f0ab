package hold

// continuity tells whether a copy is proved to still have every commit that it has confirmed (rule R27). A standby
// that restarts can lose some, to a reverted disk or a purged relay log, and the marks lag too much to show that.
// It decides whether a change of primary is reported to have lost nothing, and whether a site standby is trusted.
type continuity uint8

const (
	continuityUnknown continuity = iota // the agent or the standby's server has restarted since it last replicated
	continuityStandby                   // the server has kept running since it last replicated
	continuityPrimary                   // a promotion has applied everything, so a restart no longer matters
)

// trackContinuity takes two consecutive observations. It does not rely on [EngineExited], which omits the stops that
// the agent has caused.
func (s *State) trackContinuity(former, e *Observation) {
	switch c := &s.data.continuity; {
	case e.Following && e.History != nil && s.op != OpFollow: // until then, the primary may be resending commits
		*c = continuityStandby
	case *c != continuityStandby:
	case !e.Running || e.Run != former.Run:
		*c = continuityUnknown
	case e.Role == RolePrimary:
		*c = continuityPrimary
	}
}

// onlyMarksChecked returns [Report.OnlyMarksChecked].
func (s *State) onlyMarksChecked() bool {
	d := &s.data
	exited := d.continuity == continuityStandby && !s.engine.Running
	return (d.continuity == continuityUnknown || exited) && !d.marks.Acknowledged.IsZero()
}
