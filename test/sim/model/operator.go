package main

import (
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// submitRequest performs an operator's action.
func (s *state) submitRequest(v verb) {
	body := func(b pair.Body) { s.stepLeader(pair.AdminCall{Request: pair.CommandRequest{Body: b}}) }
	switch v {
	case switchover:
		s.stepLeader(pair.AdminCall{Request: pair.SwitchoverRequest{By: "op"}})
	case force:
		s.stepLeader(pair.AdminCall{Request: pair.ForcedFailoverRequest{By: "op"}})
	case forceLoss:
		s.stepLeader(pair.AdminCall{Request: pair.ForcedFailoverRequest{By: "op", AcceptLoss: true}})
	case forceOff:
		s.forceOff()
	case exchange:
		s.stepLeader(pair.AdminCall{Request: pair.ExchangeRequest{Host: s.replicaHost(), By: "op"}})
	case forceReplica:
		s.forceReplica()
	case pause:
		body(pair.SetMode{Mode: pair.ModeManual})
	case resume:
		body(pair.SetMode{Mode: pair.ModeAutomatic})
	case shorter:
		body(pair.SetPolicy{Policy: validPolicy(leaseTicks)})
	case longer:
		body(pair.SetPolicy{Policy: validPolicy(2 * leaseTicks)})
	case restore:
		s.restoreWitness()
	default:
		panic("model: not a move")
	}
}

// validPolicy returns a policy that SetPolicy accepts. Heartbeats are still sent once per step.
func validPolicy(lease time.Duration) pair.Policy {
	p := policy(lease)
	p.Heartbeat, p.Targets = step*2/3, pair.DefaultTargets()
	return p
}

// forceOff models an operator who switches the primary's host off, confirms that in a forced failover, and keeps
// the host off until the procedure ends.
func (s *state) forceOff() {
	primary := sideOf(string(s.record.Primary))
	s.loseHost(primary)
	forced := pair.ForcedFailoverRequest{By: "op", AcceptLoss: true, HostOff: s.record.Primary}
	s.stepLeader(pair.AdminCall{Request: forced})
	for _, i := range s.queue {
		if i.kind == commit {
			s.off = int8(primary)
		}
	}
	if s.off >= 0 {
		// Commit immediately, because only the record shows that a procedure is running.
		i := s.queue[len(s.queue)-1]
		s.queue = s.queue[:len(s.queue)-1]
		s.commitCommand(i)
	}
}

// restoreWitness puts the record back to the backup, in a new generation (R15).
func (s *state) restoreWitness() {
	backup := *s.backup
	restored, _, err := backup.Apply(pair.Command{Pair: backup.ID, Revision: backup.Revision,
		Body: pair.Restore{Generation: s.record.Revision.Generation() + 1}}, 0)
	if err != nil {
		panic(err)
	}
	s.record = &restored
	s.leader, s.stale = nil, nil
	keep := s.late[:0]
	for _, i := range s.late {
		if i.kind != commit && i.kind != confirm {
			keep = append(keep, i)
		}
	}
	s.late = keep
	s.electLeader(false)
}

// failOperation makes an operation fail without any effect.
func (s *state) failOperation(i *item) {
	h := s.hosts[i.host]
	if h.alive && h.start == i.start && h.op.ID == i.do.ID && h.op.Op != lease.OpNone {
		s.mutableHost(i.host).op = lease.Do{}
		s.stepAgent(i.host, lease.EngineDone{Op: i.do.Op, ID: i.do.ID, Err: "it failed"}, survives)
	}
}
