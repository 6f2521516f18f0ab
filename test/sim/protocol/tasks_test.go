package protocol

import (
	"time"

	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// This file simulates a host's tasks outside the pair protocol: campaign scripts and drills.

// programStatus runs a campaign's script once and returns the agent's report on it.
func (a *agent) programStatus(id string) campaign.Program {
	if a.program.of != id {
		a.program.of, a.program.start, a.program.ends = id, a.start, a.e.now+3*time.Second
	}
	p := campaign.Program{Campaign: id, OK: a.program.start == a.start}
	p.Ended = !p.OK || a.e.now >= a.program.ends
	return p
}

// part simulates a host's part in a drill, without counting rows.
type part struct {
	report pair.DrillReport
	fallen string        // the drill for which it has gone silent; survives a restart
	silent time.Duration // end of that silence
}

func (h *host) runDrillTask(r pair.Record) {
	if r.Drill == nil {
		return
	}
	p, id := &h.part, r.Drill.ID
	known := p.report.Drill == id
	switch r.DrillTaskOf(pair.HostID(h.name)) {
	case pair.TaskWrite:
		if !known {
			p.report = pair.DrillReport{Drill: id, Writing: true}
		}
	case pair.TaskGoOn:
		if !known {
			p.report = pair.DrillReport{Drill: id, Trouble: "the agent was restarted"}
		}
	case pair.TaskCount:
		p.report = pair.DrillReport{Drill: id, Counted: true, Trouble: p.report.Trouble, Rows: 1, Away: 1, Home: 1}
	case pair.TaskFall:
		if p.fallen != id {
			p.fallen, p.silent = id, h.e.now+h.toWorldTime(r.Silence())
			h.w.logf("%s falls silent", h.name)
		}
	default:
	}
}

// isMuted reports whether a drill has cut off the host's messages for this pair.
func (h *host) isMuted() bool { return h.e.now < h.part.silent }
