package lease

import "github.com/witnessd/witnessd/internal/protocol"

// taskState tracks this host's part in a reclone or a major upgrade. The checks of an upgrade change nothing and must
// not delay other operations, so the caller runs them itself; see [State.Task].
type taskState struct {
	known   bool // a record of this epoch has arrived, so an empty order means that there is none
	order   protocol.TaskOrder
	running protocol.TaskOrder  // of the latest OpTask
	result  protocol.TaskResult // of order
	// checked means that this start has observed a running primary, or the conversion of one.
	checked bool
}

// Task returns the witness's current order.
func (s *State) Task() protocol.TaskOrder { return s.epoch.task.order }

// applyTask takes the order from a current record. Only a reclone and a conversion are canceled with their order: the
// other tasks restore service, and should finish.
func (s *State) applyTask(order protocol.TaskOrder, o *out) {
	t := &s.epoch.task
	t.known = true
	if order == t.order {
		return
	}
	t.order = order
	t.result = protocol.TaskResult{}
	if s.op == OpTask && (t.running.Kind == protocol.TaskReclone || t.running.Kind == protocol.TaskConvert) {
		s.cancelOp(o)
	}
	if s.failedOp == OpTask {
		s.epoch.retryAt = 0 // clients may be waiting for the next task
	}
}

// nextTask returns the task that remains to be done, if any.
func (s *State) nextTask() protocol.TaskOrder {
	t := &s.epoch.task
	kind := t.order.Kind
	upgrading := kind == protocol.TaskConvert || kind == protocol.TaskCommit || kind == protocol.TaskRevert
	switch {
	case s.engine.UpgradePending && !upgrading && (t.known || s.isOverridden()):
		// The procedure has ended, and the new version has taken no write.
		return protocol.TaskOrder{Kind: protocol.TaskRevert}
	case t.result.Order != t.order, t.result.Err != "" && isRetried(kind):
		return t.order
	}
	return protocol.TaskOrder{}
}

// isRetried reports whether the host needs the task to take its role. For other failures, the witness decides.
func isRetried(k protocol.TaskKind) bool { return k == protocol.TaskRevert || k == protocol.TaskFollow }

// taskIsDue reports whether the next task may start now.
func (s *State) taskIsDue(now Instant) bool {
	switch s.nextTask().Kind {
	case protocol.TaskRevert:
		return true
	case protocol.TaskConvert, protocol.TaskCommit:
		return s.isPrimary() && s.allowed && s.trustedSole() && s.engineObserved
	case protocol.TaskReclone, protocol.TaskFollow:
		dispensable := (s.File.Mirror == s.Self && s.epoch.right == RightSole) ||
			(s.IsReplica() && s.primaryAdmitsReplica(now))
		recent := now.Sub(s.epoch.orderAt) <= s.File.Timing.Lease // an old order may have been withdrawn since
		return dispensable && recent && s.incarnationAccepted()
	case protocol.TaskNone, protocol.TaskExpose, protocol.TaskCheck, protocol.TaskPrepare, protocol.TaskWait:
	}
	return false
}

// taskBlocksEngine reports whether the database must be left as it is, in particular stopped.
func (s *State) taskBlocksEngine() bool {
	switch t := &s.epoch.task; t.order.Kind {
	case protocol.TaskConvert, protocol.TaskWait:
		return true
	case protocol.TaskCommit, protocol.TaskRevert, protocol.TaskFollow:
		return t.result != protocol.TaskResult{Order: t.order}
	case protocol.TaskNone, protocol.TaskExpose, protocol.TaskCheck, protocol.TaskPrepare, protocol.TaskReclone:
	}
	return s.engine.UpgradePending
}

// beginTask saves the start of a reclone first, so that a restarted agent does not clone again.
func (s *State) beginTask(o *out) protocol.TaskOrder {
	t := &s.epoch.task
	t.running = s.nextTask()
	t.result = protocol.TaskResult{}
	s.stopped = false
	if t.running.Kind == protocol.TaskReclone {
		s.File.Recloned = t.running.Procedure
		s.saveFile(o)
	}
	return t.running
}

func (s *State) finishTask(failure string) {
	t := &s.epoch.task
	if t.running == t.order {
		t.result = protocol.TaskResult{Order: t.order, Err: failure}
	}
	if s.isPrimary() {
		s.prepareAgain = true // no mirror is attached, so the promotion must not wait for one
	} else {
		s.followedEpoch = 0 // OpFollow resumes with whichever data is in place
	}
}

func (s *State) failInterruptedReclone() {
	if next := s.nextTask(); next.Kind == protocol.TaskReclone && s.op != OpTask && s.File.Recloned == next.Procedure {
		s.epoch.task.result = protocol.TaskResult{Order: next,
			Err: "the clone was interrupted, as by a restart of the agent, " +
				"and may not have replaced the data; repeat the command"}
	}
}

// failUncheckedConversion lets a conversion begin only on a running primary, whose promotion has checked the marks
// (rule R27). The disks of a stopped one may have gone back, which no mark reveals once the data is converted.
func (s *State) failUncheckedConversion() {
	if next := s.nextTask(); next.Kind == protocol.TaskConvert && s.op != OpTask && s.engineObserved &&
		!s.epoch.task.checked {
		s.epoch.task.result = protocol.TaskResult{Order: next, Err: "the database stopped before its conversion began; " +
			"repeat the command"}
	}
}
