package protocol

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// engineThemeFaults returns faults of databases and of engine operations.
func engineThemeFaults() []kind {
	return []kind{
		{1, hangDatabase}, {3, repairDatabase}, {1, stallMirror}, {2, failOperation}, {1, hangOperation}, {1, slowOperations},
		{1, wipeMirror},
	}
}

// databaseName names a database in the description of a fault.
func databaseName(h *host) string { return fmt.Sprintf("%s on %s", h.w.record.Name, h.name) }

func hangDatabase(s *schedule, r *rand.Rand) fault {
	h := s.anyPart(r)
	return fault{what: "hang database of " + databaseName(h), do: func(*schedule) { h.db.hung = h.db.running }}
}

func repairDatabase(s *schedule, r *rand.Rand) fault {
	h := s.anyPart(r)
	return fault{what: "repair database of " + databaseName(h), do: func(*schedule) {
		h.db.hung, h.hang, h.slow = false, map[hold.Op]bool{}, 1
	}}
}

func stallMirror(s *schedule, r *rand.Rand) fault {
	h, length := s.anyPart(r), randomMillis(r, 0, 5000)
	return fault{what: fmt.Sprintf("stall mirror of %s for %v", databaseName(h), length), do: func(s *schedule) {
		h.db.stalled = s.now + length
	}}
}

func anyOp(r *rand.Rand) hold.Op { return hold.Op(1 + r.IntN(int(hold.OpStop))) }

func failOperation(s *schedule, r *rand.Rand) fault {
	h, op, times := s.anyPart(r), anyOp(r), 1+r.IntN(3)
	what := fmt.Sprintf("%v of %s fails %d times", op, databaseName(h), times)
	return fault{what: what, do: func(*schedule) { h.fail[op] = times }}
}

func hangOperation(s *schedule, r *rand.Rand) fault {
	h, op := s.anyPart(r), anyOp(r)
	return fault{what: fmt.Sprintf("%v of %s hangs", op, databaseName(h)), do: func(*schedule) { h.hang[op] = true }}
}

func slowOperations(s *schedule, r *rand.Rand) fault {
	h, slow := s.anyPart(r), 1+20*r.Float64()
	return fault{what: fmt.Sprintf("operations of %s take %.0f times longer", databaseName(h), slow),
		do: func(*schedule) { h.slow = slow }}
}

func wipeMirror(s *schedule, r *rand.Rand) fault {
	h := s.anyPart(r)
	return fault{what: "wipe mirror of " + databaseName(h), do: func(s *schedule) {
		if r := &h.w.record; r.Primary == pair.HostID(h.name) || r.Stage != pair.StageReady || !h.w.primary().db.data {
			return // a pair cannot recover from the loss of its last copy
		}
		h.db.wipe()
		s.after(time.Millisecond, func() { h.receive(func() { h.step(hold.EngineExited{Reason: "wiped"}) }) })
	}}
}

// changeThemeFaults returns lost files, replaced mirrors, changed policies and forced failovers from hosts that
// are off.
func changeThemeFaults() []kind {
	return []kind{
		{1, loseFile}, {1, loseAllFiles}, {1, loseMarks}, {3, changePolicy}, {3, replaceMirror}, {2, forceOff},
		{2, forceFenced},
	}
}

func loseFile(s *schedule, r *rand.Rand) fault {
	h := s.anyPart(r)
	return fault{what: "lose epoch file of " + databaseName(h) + ", restart its agent", do: func(*schedule) {
		h.loseFile()
		h.restart()
	}}
}

func loseAllFiles(s *schedule, r *rand.Rand) fault {
	a := s.anyAgent(r)
	return fault{what: "lose all epoch files of " + a.name + ", restart its agent", do: func(*schedule) {
		for _, h := range a.parts {
			h.loseFile()
		}
		a.restart()
	}}
}

// loseMarks empties the run directory of a host.
func loseMarks(s *schedule, r *rand.Rand) fault {
	a, restart := s.anyAgent(r), r.IntN(2) == 0
	return fault{what: fmt.Sprintf("lose marks of %s, restart its agent: %t", a.name, restart), do: func(*schedule) {
		for _, h := range a.parts {
			h.mark, h.answered = hold.Mark{}, false
		}
		if restart {
			a.restart()
		}
	}}
}

func changePolicy(s *schedule, r *rand.Rand) fault {
	w, name := s.anyPair(r), []string{"fast", "default", "patient"}[r.IntN(3)]
	return fault{what: "profile of " + w.record.Name + " becomes " + name, do: func(s *schedule) {
		policy := w.profile(name)
		policy.Protection = w.record.Policy.Protection
		s.submitRequest(w, pair.CommandRequest{Body: pair.SetPolicy{Policy: policy}})
	}}
}

// replaceMirror puts another host in the mirror's place, if the pair is paused or exposed.
func replaceMirror(s *schedule, r *rand.Rand) fault {
	w, nth := s.anyPair(r), r.IntN(2)
	return fault{what: "replace mirror of " + w.record.Name, do: func(s *schedule) {
		nonMembers := slices.DeleteFunc(s.hostNames(), func(name string) bool {
			_, member := w.record.Member(pair.HostID(name))
			return member
		})
		if len(nonMembers) == 0 {
			return
		}
		name := nonMembers[nth%len(nonMembers)]
		if w.hosts[name] == nil {
			newHost(w, name)
		}
		s.submitRequest(w, pair.CommandRequest{Body: pair.ReplaceMirror{Member: pair.Member{Host: pair.HostID(name), Instance: "db"}}})
	}}
}

// forceOff models an operator who switches the primary off, forces a failover, and keeps the host off until that
// ends.
func forceOff(s *schedule, r *rand.Rand) fault {
	w := s.anyPair(r)
	return fault{what: "forced failover of " + w.record.Name + ", its primary is off", do: func(s *schedule) {
		p := w.primary()
		p.powerOff()
		s.off[p.name] = w
		s.submitRequest(w, pair.ForcedFailoverRequest{By: "random", AcceptLoss: true, HostOff: w.record.Primary})
	}}
}

func forceFenced(s *schedule, r *rand.Rand) fault {
	w, works := s.anyPair(r), r.IntN(2) == 0
	what := fmt.Sprintf("forced failover of %s with a fencing command that works: %t", w.record.Name, works)
	return fault{what: what, do: func(s *schedule) {
		w.fences = func(h *host) bool {
			if works {
				h.powerOff()
			}
			return works
		}
		s.submitRequest(w, pair.ForcedFailoverRequest{By: "random", AcceptLoss: true, CanFence: true})
	}}
}

// restoreThemeFaults returns backups and restores of the witness.
func restoreThemeFaults() []kind { return []kind{{2, backUp}, {1, restoreWitness}} }

func backUp(*schedule, *rand.Rand) fault {
	return fault{what: "back the witness up", do: func(s *schedule) { s.backUp() }}
}

func (s *schedule) backUp() {
	s.backup = s.backup[:0]
	for _, w := range s.pairs {
		s.backup = append(s.backup, w.record)
	}
}

// restoreWitness restores the last backup. The new leader may reuse a term that agents have seen.
func restoreWitness(_ *schedule, r *rand.Rand) fault {
	part := r.Float64()
	return fault{what: "restore the witness", do: func(s *schedule) {
		if s.backup[0].Revision.Generation() < s.pairs[0].record.Revision.Generation() {
			return // the restore command opens a generation that follows the present one
		}
		s.restoreAll(s.backup, pair.Term(part*float64(s.term+1)))
		s.backUp()
	}}
}
