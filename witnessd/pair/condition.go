package pair

import (
	"cmp"
	"fmt"
	"slices"
)

// ServiceState tells whether clients can write.
type ServiceState int

// The states of service.
const (
	ServiceUnknown     ServiceState = iota + 1 // not formed, or the primary's agent has yet to report on its database
	ServiceServing                             // the primary accepts writes and commits them
	ServiceCommitsWait                         // the pair is strict and has no mirror
	ServiceDown                                // the primary reports that it accepts no writes
	ServiceUnreachable                         // the primary's report is overdue; clients may still reach it
	ServiceSplit                               // a standby also accepts writes
)

// ProtectionState tells whether a pair would survive the loss of either member's machine, with the nodes on it.
type ProtectionState int

// The states of protection.
const (
	ProtectionUnknown  ProtectionState = iota + 1 // armed, but the outcome cannot be predicted now
	ProtectionReady                               // it would survive, although a strict pair's commits would then wait
	ProtectionAtRisk                              // likewise, but with a critical warning or a diverged replica
	ProtectionNotReady                            // not formed, or armed but a precondition fails
	ProtectionExposed                             // there is no synchronous standby
	ProtectionPaused                              // an operator has turned automatic failover off
)

// Condition is what every screen and metric shows of a pair. Service and Protection are stated whatever is running.
// It is computed for readers, never for a heartbeat, and no decision depends on it.
type Condition struct {
	Service      ServiceState
	SecondWriter HostID // with ServiceSplit
	Protection   ProtectionState
	Reason       Reason // why Protection is not ProtectionReady
	Detail       string
	Activities   []Activity
	Warnings     []Warning

	// Blocked is the first failed precondition of readiness; nil: none. It stays nil when the primary of a ready pair is
	// lost, and so tells whether a failover will follow.
	Blocked *Precondition
	// NextFault is [PredictNextFault] with the nodes. Scripts wait for it, so it overlooks a machine that takes the
	// quorum with it even while all nodes are up: like strict commits, that is the owner's choice and never passes.
	NextFault Prediction
	Estimate  Estimate
}

// Warning is a finding of the witness about where a pair's hosts are.
type Warning struct {
	Code                  string
	Host                  HostID
	Text, Remedy, Command string
}

// RecordedCondition returns what the record alone shows, as on a node that does not lead.
func RecordedCondition(r *Record) Condition {
	c := Condition{
		Service: ServiceUnknown, Protection: ProtectionUnknown, Activities: r.Activities(),
		Warnings: r.checkSites(func(HostID) string { return "" }),
	}
	switch {
	case r.Stage != StageReady:
		c.Protection = ProtectionNotReady
	case r.Mode != ModeAutomatic:
		c.Protection = ProtectionPaused
	case r.Right != RightLeased:
		c.Protection = ProtectionExposed
	}
	return c
}

// ConditionOf returns a pair's condition on the leader. Without nodes, none is taken to run on a database host.
func ConditionOf(r Record, w Watch, now Instant, nodes []Node) Condition {
	c := RecordedCondition(&r)
	w.describeCheckpoint(&r, c.Activities, now)
	c.Service, c.SecondWriter = w.classifyService(&r, now)
	c.Warnings = r.checkSites(func(h HostID) string { return w.findMoveObstacle(r, h, now) })
	c.Warnings = append(c.Warnings, r.checkSharedMachine(nodes)...)
	c.Blocked, c.NextFault = FailoverBlocker(r, w, now), PredictNextFault(r, w, now)
	ofPrimary := c.Blocked
	for _, h := range w.listMachinesAtStake(&r, now) {
		lost := r.checkQuorumWithout(nodes, h)
		if lost == nil {
			continue
		}
		if c.Blocked == nil {
			c.Blocked = lost
		}
		if h == r.Primary {
			ofPrimary = c.Blocked
		}
		if c.NextFault.Fate == FateMoves && r.checkQuorumWithout(withAllUp(nodes), h) == nil {
			c.NextFault = Prediction{Fate: FateDown, Reason: lost.Reason, Detail: lost.Detail}
		}
	}
	if c.Service == ServiceSplit {
		c.NextFault = Prediction{Fate: FateUnknown, Reason: ReasonHostConflict,
			Detail: fmt.Sprintf("%s accepts writes beside %s", c.SecondWriter, r.Primary)}
	}
	c.Estimate = EstimateOf(r, w, now, ofPrimary)
	var live ProtectionState
	live, c.Reason, c.Detail = c.classifyProtection(r, w, now)
	if c.Protection == ProtectionUnknown {
		c.Protection = live
	}
	return c
}

func (w *Watch) classifyService(r *Record, now Instant) (ServiceState, HostID) {
	if h := w.findSecondWriter(r, now); h != "" {
		return ServiceSplit, h
	}
	switch p := w.Host(r, r.Primary, now); {
	case r.Stage == StageReady && r.Policy.Strict && p.Current().CommitsWait:
		return ServiceCommitsWait, ""
	case p.Serves():
		return ServiceServing, ""
	case r.Stage != StageReady, p.Contact == Awaited, p.Current().Serving, p.Current().Starting:
		return ServiceUnknown, ""
	case w.servesInLaterEpoch(r, now):
		return ServiceUnknown, ""
	case p.Contact == Unreachable:
		return ServiceUnreachable, ""
	}
	return ServiceDown, ""
}

// servesInLaterEpoch reports whether a host accepts writes after a promotion that the witness has forgotten (rule R15).
func (w *Watch) servesInLaterEpoch(r *Record, now Instant) bool {
	return slices.ContainsFunc(r.Hosts(), func(m Member) bool {
		report := w.Host(r, m.Host, now).Current()
		return report.Serving && report.Epoch > r.Epoch
	})
}

// findSecondWriter returns a standby that accepts writes although the primary last did too, or "". A report from
// before the epoch began, or just after, may describe the time when that host was the primary.
func (w *Watch) findSecondWriter(r *Record, now Instant) HostID {
	if r.Stage != StageReady || !w.lastKnown(*r, r.Primary).Report.Serving {
		return ""
	}
	for i := range w.hostCount() {
		s := w.reportAt(i)
		h := s.Report.Host
		describesThisEpoch := s.At > w.epochSince.Add(pollInterval(&r.Policy))
		if h != r.Primary && describesThisEpoch && w.Host(r, h, now).Current().Serving {
			return h
		}
	}
	return ""
}

func (c *Condition) classifyProtection(r Record, w Watch, now Instant) (ProtectionState, Reason, string) {
	switch {
	case c.Blocked != nil:
		return ProtectionNotReady, c.Blocked.Reason, c.Blocked.Detail
	case c.NextFault.Fate == FateDown:
		return ProtectionNotReady, c.NextFault.Reason, c.NextFault.Detail
	case c.NextFault.Fate != FateMoves:
		return ProtectionUnknown, c.NextFault.Reason, c.NextFault.Detail
	}
	if text := failedCheck(r, w, now, func(e Engine) string { return cmp.Or(e.Critical, e.Risk) }); text != "" {
		return ProtectionAtRisk, ReasonCriticalWarning, text
	}
	for _, x := range r.Replicas.All() {
		if w.Host(&r, x.Host, now).Current().KeepsCommits {
			return ProtectionAtRisk, ReasonOlder, fmt.Sprintf("%s keeps acknowledged commits that %s lacks", x.Host, r.Primary)
		}
	}
	return ProtectionReady, ReasonNone, ""
}
