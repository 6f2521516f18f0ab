package agentcmd

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"

	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/view"
)

// host words the diagnoses of one machine. It does no I/O.
type host struct {
	name       string
	configFlag string // what a command needs to find this agent's configuration; empty for the default file
	windows    bool
}

// agentStep returns a step that runs witness-agent on this host.
func (h host) agentStep(text, args string) view.NextStep {
	command := "witness-agent " + args + h.configFlag
	return h.systemStep(text, view.AsRoot(command), command)
}

func (h host) systemStep(text, unix, windows string) view.NextStep {
	if h.windows {
		return view.NextStep{Text: text, Command: windows, Host: h.name}
	}
	return view.NextStep{Text: text, Command: unix, Host: h.name}
}

func (h host) serviceStep(text string, action view.ServiceAction, windows string) view.NextStep {
	if h.windows {
		return h.systemStep(text, "", windows)
	}
	return view.ServiceStep(text, h.name, "witness-agent", action)
}

func (h host) doctorStep() view.NextStep {
	return h.agentStep("check this host and its connections", "doctor")
}

func (h host) fixStep() view.NextStep {
	return h.agentStep("fix the error on "+h.name+"; to check the fix", "doctor")
}

func witnessStep() view.NextStep {
	return view.ServiceStep("bring back a majority of the witness nodes, or the network to them",
		"each node that is down", "witnessd", view.StartService)
}

func (h host) partnerStep(s agentfile.StatusInstance) view.NextStep {
	step := h.systemStep("bring back "+s.Partner+"; if it is up, see what it reports",
		view.AsRoot("witness-agent status"), "witness-agent status")
	step.Host = s.Partner
	return step
}

func explainStep(s agentfile.StatusInstance) view.NextStep {
	return view.NextStep{Text: "ask the witness, which sees every host",
		Command: "witnessctl pair explain " + proc.ShellQuote(s.Pair)}
}

func (h host) breakGlassStep(s agentfile.StatusInstance) view.NextStep {
	off := strings.Join(s.HostsOff, " and ")
	step := h.agentStep("last resort, only if you have powered off "+off+" and no other host was promoted: break "+
		"glass, so that "+h.name+" accepts writes alone; commits that only "+strings.Join(s.HostsOff, " or ")+
		" has are lost", "break-glass "+proc.ShellQuote(s.Name))
	step.Loses = true
	return step
}

// diagnoseAgent explains why the agent gave no report.
func (h host) diagnoseAgent(err error) view.Diagnosis {
	d := view.Diagnosis{Level: view.Outage, Clients: "unknown", Why: err.Error()}
	restart := h.serviceStep("restart the agent", view.RestartService, "Restart-Service witness-agent")
	switch {
	case errors.Is(err, fs.ErrPermission):
		d.Why = "only root and the agent's user may ask the agent"
		d.Steps = []view.NextStep{h.agentStep("ask as root", "status")}
		return d
	case errors.Is(err, context.DeadlineExceeded), os.IsTimeout(err):
		d.Why = "the agent hangs: it did not respond within " + queryTimeout.String()
	default:
		d.Why = "the agent is not running (" + err.Error() + ")"
	}
	d.Clients = "unknown; without its agent, an armed primary is cut off from clients, and a mirror cannot take over"
	d.Steps = []view.NextStep{restart,
		h.serviceStep("if that fails, find out why", view.ReadServiceLog, "witness-agent doctor")}
	return d
}

func (h host) diagnoseInstance(s agentfile.StatusInstance) view.Diagnosis {
	if s.Role == "" {
		return h.diagnoseUnpaired(s)
	}
	if s.Starting {
		return view.Diagnosis{Level: view.Attention, Clients: "unknown",
			Why:   "the agent has just started, and is checking the database",
			Steps: []view.NextStep{h.agentStep("ask again in a few seconds", "status")}}
	}
	d := view.Diagnosis{Level: view.Attention, Clients: h.describeClients(s)}
	if s.WitnessReachable && !s.BreakGlassActive {
		d.Why, d.Steps = h.findCause(s)
	} else {
		d.Why, d.Steps = h.findCauseWithoutWitness(s)
	}
	switch {
	case d.Why == "":
		d.Level = view.Fine
	case s.Role == agentfile.StatusPrimary && !s.Writable:
		d.Level = view.Outage
	}
	return d
}

// describeClients states only what this host can observe: another host may have taken over.
func (h host) describeClients(s agentfile.StatusInstance) string {
	switch standby := s.Role != agentfile.StatusPrimary; {
	case standby && s.Replicating && s.Responsive && s.PartnerReachable:
		return "must write to " + s.Partner + ", from which " + h.name + " replicates"
	case standby:
		return "cannot write on " + h.name + "; whether they can on " + s.Partner + " is unknown here"
	case s.CommitsWait:
		return "their commits hang on " + h.name
	case !s.Writable:
		return "cannot write on " + h.name
	case !s.Responsive:
		return "unknown; their queries may hang on " + h.name
	case !s.Armed:
		return "can write on " + h.name + ", but new commits may exist only there"
	}
	return "can write on " + h.name
}

// describeDatabase returns what is wrong with the local database, or "".
func describeDatabase(s agentfile.StatusInstance) string {
	switch {
	case s.Error != "":
		return s.Error
	case s.Progress != "":
		return "the agent is working on the database: " + s.Progress
	case !s.Responsive:
		return "the database does not respond to health checks"
	case !s.Running:
		return "the database is not running"
	}
	return ""
}

// failsLocally reports whether a primary is down with an error of its own. A standby's error may only result from the
// loss of its primary.
func failsLocally(s agentfile.StatusInstance) bool {
	return s.Role == agentfile.StatusPrimary && !s.Running && s.Error != ""
}

// findCause returns the first problem of a host that reaches the witness, or "".
func (h host) findCause(s agentfile.StatusInstance) (string, []view.NextStep) {
	explain := explainStep(s)
	switch database := describeDatabase(s); {
	case s.HandingOver:
		return "a switchover or restart is in progress", []view.NextStep{h.agentStep("wait, and look again", "status")}
	case !s.PartnerReachable && failsLocally(s):
		return database + "; also, the agent of " + s.Partner + " is unreachable",
			[]view.NextStep{h.fixStep(), h.partnerStep(s), explain}
	case !s.PartnerReachable:
		return joinCauses("the agent of "+s.Partner+" is unreachable", database), []view.NextStep{h.partnerStep(s), explain}
	case s.Error != "" && !s.Running:
		return database, []view.NextStep{h.fixStep(), explain}
	case database != "":
		return database, []view.NextStep{explain, h.doctorStep()}
	case s.Role == agentfile.StatusPrimary && !s.Replicating:
		return "the mirror " + s.Partner + " does not replicate", []view.NextStep{h.partnerStep(s), explain}
	case s.Role == agentfile.StatusPrimary && !s.Writable:
		return "the database runs, but does not complete writes", []view.NextStep{explain, h.doctorStep()}
	case !s.Replicating:
		return h.name + " does not replicate from " + s.Partner, []view.NextStep{explain, h.doctorStep()}
	case s.Blocker != "":
		return s.Blocker, []view.NextStep{h.doctorStep(), explain}
	case !s.Armed && s.Role != agentfile.StatusReplica:
		return "there is no automatic failover: the pair is paused, or its mirror is not synchronous yet",
			[]view.NextStep{explain}
	case s.Warning != "":
		return s.Warning, []view.NextStep{explain, h.doctorStep()}
	}
	return "", nil
}

func (h host) findCauseWithoutWitness(s agentfile.StatusInstance) (string, []view.NextStep) {
	const lost = "the witness is unreachable or has no quorum"
	steps := []view.NextStep{witnessStep()}
	switch {
	case s.BreakGlassActive:
		return joinCauses("break glass is in force; keep "+strings.Join(s.HostsOff, " and ")+" powered off until "+
			"witnessctl events shows BREAK_GLASS", describeDatabase(s)), steps
	case s.MayWrite && failsLocally(s):
		return describeDatabase(s) + "; also, " + lost, []view.NextStep{h.fixStep(), witnessStep()}
	case s.PartnerReachable:
		return joinCauses(lost+", so there is no failover, and the loss of either host can stop writes",
			describeDatabase(s)), append(steps, h.doctorStep())
	}
	why := lost + ", and the agent of " + s.Partner + " is unreachable too"
	steps = append(steps, h.partnerStep(s))
	switch {
	case s.MayWrite && !s.CommitsWait: // break glass would grant nothing more
		return joinCauses(why, describeDatabase(s)), steps
	case s.Role == agentfile.StatusPrimary && !s.MayWrite:
		why += ", so " + h.name + " has stopped writes to prevent split brain"
	case s.Role == agentfile.StatusMirror && !s.BreakGlassAllowed:
		why = joinCauses(why, s.Blocker)
	}
	if s.BreakGlassAllowed {
		steps = append(steps, h.breakGlassStep(s))
	}
	return joinCauses(why, s.Error), steps // the error may be that this copy is outdated
}

func joinCauses(first, second string) string { return strings.TrimSuffix(first+"; "+second, "; ") }

func (h host) diagnoseUnpaired(s agentfile.StatusInstance) view.Diagnosis {
	d := view.Diagnosis{Level: view.Attention, Clients: "not affected by the agent, which does not control this database"}
	problem := cmp.Or(describeDatabase(s), s.Blocker, s.Warning)
	switch {
	case s.Pair == "" && !s.WitnessReachable: // A host that has lost its disk is still in its pair.
		d.Why = joinCauses("the witness has not answered this agent, so it does not know whether it has a pair", problem)
		d.Steps = []view.NextStep{h.agentStep("ask again in 15 s if the agent has just started", "status"), h.doctorStep()}
	case s.Pair == "":
		d.Why = joinCauses("the agent knows of no pair for it, so there is no failover", problem)
		d.Steps = []view.NextStep{h.doctorStep(),
			{Text: "create the pair", Command: "witnessctl pair create NAME --host PRIMARY --host MIRROR"}}
	case !s.WitnessReachable:
		d.Why = joinCauses("the witness is unreachable or has no quorum", problem)
		d.Steps = []view.NextStep{witnessStep()}
	case !s.Watched:
		d.Why, d.Steps = joinCauses("the pair is still forming", problem), []view.NextStep{explainStep(s)}
	case problem != "":
		d.Why, d.Steps = problem, []view.NextStep{h.doctorStep()}
	default:
		d.Level = view.Fine
	}
	return d
}

func (h host) diagnoseCluster(c agentfile.StatusCluster) view.Diagnosis {
	d := view.Diagnosis{Level: view.Attention, Clients: "unknown; corosync reports no quorum to the agent"}
	if c.Quorate {
		d.Clients = "not affected; " + h.name + " has quorum"
	}
	switch {
	case !c.WitnessReachable:
		d.Why, d.Steps = "the witness is unreachable or has no quorum", []view.NextStep{witnessStep(), h.doctorStep()}
	case !c.HasVote || !c.Quorate:
		d.Why = "corosync does not count the witness's vote on " + h.name
		d.Steps = []view.NextStep{h.doctorStep(), {Text: "ask the witness", Command: "witnessctl cluster list"}}
	default:
		d.Level = view.Fine
	}
	return d
}
