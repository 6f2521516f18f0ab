package hold

import "github.com/witnessd/witnessd/internal/task"

// taskState tracks this host's part in a reclone or a major upgrade. The checks of an upgrade change nothing and must
// not delay other operations, so the caller runs them itself; see [State.Task].
type taskState struct {
	known   bool // a record of this epoch has arrived, so an empty order means that there is none
	order   task.Order
	running task.Order  // of the latest OpTask
	result  task.Result // of order
	// checked means that this start has observed a running primary, or the conversion of one.
	checked bool
}

// Task returns the witness's current order.
func (s *State) Task() task.Order { return s.epoch.task.order }

// applyTask takes the order from a current record. Only a reclone and a conversion are canceled with their order: the
// other tasks restore service, and should finish.
func (s *State) applyTask(order task.Order, o *out) {
	t := &s.epoch.task
	if t.known = true; order == t.order {
		return
	}
	t.order, t.result = order, task.Result{}
	if s.op == OpTask && (t.running.Kind == task.Reclone || t.running.Kind == task.Convert) {
		s.cancelOp(o)
	}
	if s.failedOp == OpTask {
		s.epoch.retryAt = 0 // clients may be waiting for the next task
	}
}

// nextTask returns the task that remains to be done, if any.
func (s *State) nextTask() task.Order {
	t := &s.epoch.task
	kind := t.order.Kind
	upgrading := kind == task.Convert || kind == task.Commit || kind == task.Revert
	switch {
	case s.engine.UpgradePending && !upgrading && (t.known || s.isOverridden()):
		return task.Order{Kind: task.Revert} // the procedure has ended, and the new version has taken no write
	case t.result.Order != t.order, t.result.Err != "" && isRetried(kind):
		return t.order
	}
	return task.Order{}
}

// isRetried reports whether the host needs the task to take its role. For other failures, the witness decides.
func isRetried(k task.Kind) bool { return k == task.Revert || k == task.Follow }

// taskIsDue reports whether the next task may start now.
func (s *State) taskIsDue(now Instant) bool {
	switch s.nextTask().Kind {
	case task.Revert:
		return true
	case task.Convert, task.Commit:
		return s.isPrimary() && s.allowed && s.trustedSole() && s.engineObserved
	case task.Reclone, task.Follow:
		dispensable := s.File.Mirror == s.Self && s.epoch.right == RightSole || s.IsReplica() && s.primaryAdmitsReplica(now)
		recent := now.Sub(s.epoch.orderAt) <= s.File.Timing.Lease // an old order may have been withdrawn since
		return dispensable && recent && s.incarnationAccepted()
	case task.None, task.Expose, task.Check, task.Prepare, task.Wait:
	}
	return false
}

// taskBlocksEngine reports whether the database must be left as it is, in particular stopped.
func (s *State) taskBlocksEngine() bool {
	switch t := &s.epoch.task; t.order.Kind {
	case task.Convert, task.Wait:
		return true
	case task.Commit, task.Revert, task.Follow:
		return t.result != task.Result{Order: t.order}
	case task.None, task.Expose, task.Check, task.Prepare, task.Reclone:
	}
	return s.engine.UpgradePending
}

// beginTask saves the start of a reclone first, so that a restarted agent does not clone again.
func (s *State) beginTask(o *out) task.Order {
	t := &s.epoch.task
	t.running, t.result = s.nextTask(), task.Result{}
	s.stopped = false
	if t.running.Kind == task.Reclone {
		s.File.Recloned = t.running.Procedure
		s.saveFile(o)
	}
	return t.running
}

func (s *State) finishTask(failure string) {
	t := &s.epoch.task
	if t.running == t.order {
		t.result = task.Result{Order: t.order, Err: failure}
	}
	if s.isPrimary() {
		s.prepareAgain = true // no mirror is attached, so the promotion must not wait for one
	} else {
		s.followedEpoch = 0 // OpFollow resumes with whichever data is in place
	}
}

func (s *State) failInterruptedReclone() {
	if next := s.nextTask(); next.Kind == task.Reclone && s.op != OpTask && s.File.Recloned == next.Procedure {
		s.epoch.task.result = task.Result{Order: next, Err: "the clone was interrupted, as by a restart of the agent, " +
			"and may not have replaced the data; repeat the command"}
	}
}

// failUncheckedConversion lets a conversion begin only on a running primary, whose promotion has checked the marks
// (rule R27). The disks of a stopped one may have gone back, which no mark reveals once the data is converted.
func (s *State) failUncheckedConversion() {
	if next := s.nextTask(); next.Kind == task.Convert && s.op != OpTask && s.engineObserved && !s.epoch.task.checked {
		s.epoch.task.result = task.Result{Order: next, Err: "the database stopped before its conversion began; " +
			"repeat the command"}
	}
}
