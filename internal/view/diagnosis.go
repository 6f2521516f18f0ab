package view

import (
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Diagnosis is what every screen leads with while something is wrong. Its texts are clauses without a final period,
// and may quote what hosts report.
type Diagnosis struct {
	Level   Level
	Clients string     // what clients experience
	Why     string     // the cause
	Steps   []NextStep // the safest first; each later one is for when those before it do not help
}

// NextStep is one thing that an operator can do.
type NextStep struct {
	Text    string
	Command string // quoted for a POSIX shell; empty: there is none
	Host    string // where Command runs, such as "db1" or "each database host"; empty: wherever witnessctl works
	Loses   bool   // it may give up acknowledged commits
}

// Healthy reports whether there is nothing to show.
func (d Diagnosis) Healthy() bool { return d.Level == Fine }

// Where tells where to run the step's command, or returns "" if it has none.
func (s NextStep) Where() string {
	switch {
	case s.Command == "":
		return ""
	case s.Host == "":
		return "from any admin machine"
	}
	return "on " + s.Host
}

// Diagnose returns the diagnosis of a pair. witness may be nil; with it, the steps name the nodes that are down.
func Diagnose(p *witnessv1.Pair, witness *witnessv1.GetStatusResponse) Diagnosis {
	if p.GetAsOf().GetStale() && p.GetAsOf().GetLeader() == "" {
		return DiagnoseWitness(witness)
	}
	s := StateOf(p)
	if s.Level == Fine {
		return Diagnosis{Level: Fine}
	}
	d := Diagnosis{Level: s.Level, Clients: Writer(p).Text, Why: s.Note}
	if text := FailoverRemedy(p); text != "" {
		d.Steps = append(d.Steps, NextStep{Text: text})
	}
	for _, o := range Options(p) {
		d.Steps = append(d.Steps, NextStep{Text: o.Text, Command: o.Command, Loses: o.Command != ""})
	}
	return d
}

// DiagnoseWitness returns the diagnosis of the witness, from the status of any node that has tried to reach the others.
// s is nil if no node answers.
func DiagnoseWitness(s *witnessv1.GetStatusResponse) Diagnosis {
	d := Diagnosis{Level: Attention, Clients: "not affected", Why: Quorum(s).Text}
	for _, n := range s.GetNodes() {
		if !n.GetReachable() {
			d.Steps = append(d.Steps,
				NextStep{Text: "start node " + n.GetId(), Command: "sudo systemctl start witnessd", Host: n.GetId()})
		}
	}
	if !Voters(s).HasQuorum() {
		d.Level, d.Clients = Outage, "unknown: a primary that has also lost its mirror may have stopped"
		d.Steps = append(d.Steps, NextStep{Text: "see whether a database accepts writes",
			Command: "sudo witness-agent status", Host: "each database host"})
	}
	if len(d.Steps) == 0 {
		return Diagnosis{Level: Fine}
	}
	return d
}
