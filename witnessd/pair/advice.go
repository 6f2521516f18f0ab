package pair

import (
	"cmp"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Advice is one step for an operator.
type Advice struct {
	protocol.AdviceStep
	Request AdminRequest // for a step of kind protocol.AdviceRequest; it has passed [CheckRequest]
}

// Advise returns what restores a pair's writes, or else its automatic failover, or else its other hosts; nil if no more
// than a warning needs attention. The safest step comes first, and each later one is for when those before it are
// impossible. Like [Condition], advice is computed for readers, and no decision depends on it.
func Advise(r Record, w Watch, now Instant, facts protocol.AdviceFacts) []Advice {
	w.Pending = Pending{} // it is decided before anyone can act
	a := adviser{r: &r, w: &w, now: now, facts: facts}
	a.service, a.secondWriter = w.classifyService(&r, now)
	a.advisePair()
	if len(a.steps) == 0 && r.Stage == StageReady {
		a.adviseRoutine()
	}
	return a.steps
}

// adviser collects the steps for one pair.
type adviser struct {
	r            *Record
	w            *Watch
	now          Instant
	facts        protocol.AdviceFacts
	service      ServiceState
	secondWriter HostID
	ranking      Ranking // see rankCopies
	steps        []Advice
}

func (a *adviser) advisePair() {
	switch r := a.r; {
	case r.Stage == StageRemoved:
	case a.service == ServiceSplit:
		a.add(protocol.AdviceFix, protocol.AdviseIsolateWriter, a.secondWriter)
	case overrideOf(*r, a.w) != nil:
		// One side may have to give up its commits.
		a.add(protocol.AdviceWait, protocol.AdviseAwaitBreakGlass, "").Lossless = false
	case awaitsAdoption(*r, *a.w):
		a.adviseAdoption()
	case r.Stage != StageReady:
		a.adviseForming()
	case agentAhead(*r, *a.w) != "":
		a.add(protocol.AdviceFix, protocol.AdviseCheckWitness, "")
	case a.needsChoiceOfData():
		a.adviseChoiceOfData()
	case a.isPlugPulled():
		a.adviseDrill()
	case a.awaitsProcedure():
		a.adviseProcedure()
	case a.service == ServiceUnknown:
		a.add(protocol.AdviceWait, protocol.AdviseAwaitReports, r.Primary)
	case a.service == ServiceUnreachable:
		a.adviseLostPrimary()
	case a.service == ServiceDown:
		a.adviseStoppedPrimary()
	case a.service == ServiceCommitsWait:
		a.adviseWaitingCommits()
	case r.Mode != ModeAutomatic:
		if !a.host(r.Mirror).Follows() {
			a.adviseMirror()
		}
		a.adviseResume()
	case !a.failsOver():
		a.adviseMirror()
		a.adviseExchange()
	case a.hasSickDisk(r.Primary):
		a.adviseSickPrimary()
	case a.hasSickDisk(r.Mirror):
		a.adviseSickMirror()
	}
}

// add appends a step that is no request, and so cannot make the witness give up a commit.
func (a *adviser) add(kind protocol.AdviceKind, code protocol.AdviceCode, h HostID) *Advice {
	a.steps = append(a.steps, Advice{AdviceStep: protocol.AdviceStep{Kind: kind, Code: code, Host: string(h),
		Lossless: true}})
	return &a.steps[len(a.steps)-1]
}

// addRequest appends a step unless the pair would refuse its request, and reports whether it did.
func (a *adviser) addRequest(step protocol.AdviceStep, req AdminRequest) bool {
	if CheckRequest(*a.r, *a.w, req, a.now) != nil {
		return false
	}
	step.Kind = protocol.AdviceRequest
	a.steps = append(a.steps, Advice{AdviceStep: step, Request: req})
	return true
}

func (a *adviser) host(h HostID) HostView { return a.w.Host(a.r, h, a.now) }

func (a *adviser) isReporting(h HostID) bool { return a.host(h).Contact == Reporting }

func (a *adviser) isWorking(h HostID) bool { return slices.Contains(a.facts.Working, string(h)) }

// isStuck reports whether a host has an error and is not working on it. A clone still reports the error before it.
func (a *adviser) isStuck(h HostID) bool {
	report := a.host(h).Current()
	return report.Complaint != "" && !report.Starting && !a.isWorking(h)
}

// failsOver reports whether the witness would try to promote the mirror in place of a failed primary. The callers have
// established that a running procedure would make way.
func (a *adviser) failsOver() bool { return mayFailOverOnLoss(a.r.withoutProcedure(), *a.w, a.now) }

// adviseForming is for a pair that is new, or only watched.
func (a *adviser) adviseForming() {
	for _, m := range a.r.Hosts() {
		if !a.isReporting(m.Host) {
			a.add(protocol.AdviceBringBack, protocol.AdviseBringBackHost, m.Host)
			return
		}
	}
}

// adviseAdoption is for a pair that was restored from a backup of the witness (rules R15 and R25). It names one host at
// a time. The verdict of the adoption explains the rarer obstacles.
func (a *adviser) adviseAdoption() {
	if a.adviseUnlistedHost() {
		return
	}
	var withoutFile HostID
	for _, m := range a.r.Hosts() {
		rep, _, _ := a.w.SeenOf(*a.r, m.Host, a.now)
		switch {
		case rep.FileKnown || a.w.IsWaived(a.r, m.Host):
		case a.isReporting(m.Host):
			withoutFile = cmp.Or(withoutFile, m.Host)
		default:
			a.add(protocol.AdviceBringBack, protocol.AdviseBringBackHost, m.Host)
			a.addWaiver(protocol.AdviseAdoptWithoutHost, m.Host)
			return
		}
	}
	a.add(protocol.AdviceFix, protocol.AdviseCheckAdoption, "")
	if withoutFile != "" {
		a.addWaiver(protocol.AdviseAdoptWithoutFile, withoutFile)
	}
}

// adviseUnlistedHost names a host that joined after the backup and may have the latest data. It reports whether there
// is one.
func (a *adviser) adviseUnlistedHost() bool {
	newest := newestFile(a.w)
	for _, f := range a.w.unlisted {
		mayBeLatest := f.epoch > newest.Epoch || f.host == newest.primaryInFile()
		if !mayBeLatest || f.waived || a.r.hasHost(f.host) {
			continue
		}
		step := protocol.AdviceStep{Code: protocol.AdviseAddHost, Host: string(f.host), Instance: f.instance, Lossless: true}
		if a.addRequest(step, AddReplicaRequest{Replica: Replica{Member: Member{Host: f.host, Instance: f.instance}}}) {
			return true
		}
	}
	return false
}

// addWaiver offers to give up a host, once every host has had time to report.
func (a *adviser) addWaiver(code protocol.AdviceCode, h HostID) {
	if roll := takeRollCall(*a.r, *a.w, a.now); !roll.awaits(waitUnknownHosts) {
		a.addRequest(protocol.AdviceStep{Code: code, Host: string(h)}, WaiveEpochFileRequest{Host: h})
	}
}

// isPlugPulled reports whether a drill explains the silence of a host. It no longer does once that host is overdue.
func (a *adviser) isPlugPulled() bool {
	d := a.r.Drill
	if d == nil || d.Degree != DegreePlug || a.isReporting(d.Home) {
		return false
	}
	pulled := d.Step == DrillAway || d.Step == DrillReturn || d.Trouble != nil
	_, age, heard := a.w.SeenOf(*a.r, d.Home, a.now)
	return pulled && heard && age <= a.r.Silence()+a.r.LongestLease
}

func (a *adviser) adviseDrill() {
	d := a.r.Drill
	step := a.add(protocol.AdviceWait, protocol.AdviseAwaitDrill, d.Home)
	if !a.isReporting(d.Writer) {
		step.Other = string(d.Writer)
	}
}

// awaitsProcedure reports whether a procedure occupies the members, and would not make way for a repair that the pair
// needs now (rule R32).
func (a *adviser) awaitsProcedure() bool {
	if !a.r.IsBusy() {
		return false
	}
	switch op := a.r.runningProcedure(); {
	case a.service == ServiceUnreachable && op.promotesTarget && op.stopsPrimary:
		return true // it goes on without the primary
	case a.service == ServiceUnreachable:
		return op.yields&needForced == 0
	case op.stopsPrimary:
		return true
	case a.service == ServiceDown:
		return op.yields&needForced == 0
	case a.host(a.r.Mirror).Contact == Unreachable, a.isStuck(a.r.Mirror):
		return op.yields&needMirror == 0
	}
	return true
}

func (a *adviser) adviseProcedure() {
	if p := a.r.Procedure; p.Step == StepConfirm {
		// The primary has been stopped since before the conversion, so either version has every commit.
		a.addRequest(protocol.AdviceStep{Code: protocol.AdviseContinueUpgrade, Lossless: true},
			DecideUpgradeRequest{Procedure: p.ID})
		a.addRequest(protocol.AdviceStep{Code: protocol.AdviseRollBackUpgrade, Lossless: true},
			DecideUpgradeRequest{Procedure: p.ID, Rollback: true})
	}
	if len(a.steps) == 0 {
		// A forced promotion has accepted its loss already.
		accepted := a.r.Procedure.AcceptLoss || a.r.promotesReplica()
		stated := a.r.Cost.isOpenFor(a.r.Procedure.ID) && (a.r.Cost.LossMore || a.r.Cost.Loss > 0)
		a.add(protocol.AdviceWait, protocol.AdviseAwaitProcedure, "").Lossless = !accepted && !stated
	}
}

func (a *adviser) adviseResume() {
	a.addRequest(protocol.AdviceStep{Code: protocol.AdviseResume, Lossless: true},
		CommandRequest{Body: SetMode{Mode: ModeAutomatic}})
}

// adviseWaitingCommits lists the ways to end the wait of a strict pair's commits.
func (a *adviser) adviseWaitingCommits() {
	if !a.facts.CloneBlocked || !a.isReporting(a.r.Mirror) {
		a.adviseMirror()
		if len(a.steps) == 0 {
			a.add(protocol.AdviceWait, protocol.AdviseAwaitCatchUp, a.r.Mirror)
		}
	}
	a.adviseExchange()
	relaxed := a.r.Policy
	relaxed.Strict = false
	a.addRequest(protocol.AdviceStep{Code: protocol.AdviseEndStrict, Lossless: true},
		CommandRequest{Body: SetPolicy{Policy: relaxed}})
}

// adviseMirror adds what makes the mirror a synchronous standby again, unless it is one.
func (a *adviser) adviseMirror() {
	h := a.r.Mirror
	mirror := a.host(h)
	switch {
	case a.host(a.r.Primary).Current().MirrorOptional && slices.Contains(a.facts.Drained, string(h)):
		a.add(protocol.AdviceFix, protocol.AdviseEndDrain, h)
	case mirror.Contact == Awaited, mirror.Current().Starting:
		a.add(protocol.AdviceWait, protocol.AdviseAwaitReports, h)
	case mirror.Contact == Unreachable:
		a.add(protocol.AdviceBringBack, protocol.AdviseBringBackStandby, h)
	case a.hasSickDisk(h):
		a.add(protocol.AdviceFix, protocol.AdviseRepairDisk, h)
	case mirror.Current().Complaint != "" && (a.isWorking(h) || !mirror.Follows()):
		a.add(protocol.AdviceFix, protocol.AdviseFixError, h)
	case a.w.findArmingBlocker(a.r) != "" && !a.isWorking(h):
		a.add(protocol.AdviceFix, protocol.AdviseFixKnownLoss, a.w.findArmingBlocker(a.r))
	case a.isOlder(h):
		a.add(protocol.AdviceWait, protocol.AdviseAwaitCatchUp, h)
	case a.r.Right != RightSole:
	case !a.isWorking(h) && !mirror.Follows():
		a.add(protocol.AdviceFix, protocol.AdviseFixReplication, h)
	default:
		a.add(protocol.AdviceWait, protocol.AdviseAwaitCatchUp, h)
	}
}

// adviseExchange names a replica that can replace a mirror that does not replicate: the next spare, or else one with
// which commits stay within the members' sites.
func (a *adviser) adviseExchange() {
	if !a.w.lacksMirror(a.r, a.now) {
		return
	}
	var near, far []HostID
	if spare := NextSpare(*a.r, *a.w, a.now); spare != "" {
		near = append(near, spare)
	}
	for _, c := range a.r.Replicas.All() {
		if site := c.Place.Site(); site == a.r.SiteOf(a.r.Primary) || site == a.r.SiteOf(a.r.Mirror) {
			near = append(near, c.Host)
		} else {
			far = append(far, c.Host)
		}
	}
	for _, h := range slices.Concat(near, far) {
		if a.addRequest(protocol.AdviceStep{Code: protocol.AdviseReplaceMirror, Host: string(h), Lossless: true},
			ExchangeRequest{Host: h}) {
			return
		}
	}
}

// adviseRoutine adds a step for each host that is duplicated, unreachable, sick, failing or drained.
func (a *adviser) adviseRoutine() {
	for _, m := range a.r.Hosts() {
		h := m.Host
		_, duplicated := a.w.DuplicateOf(*a.r, h, a.now)
		switch view := a.host(h); {
		case duplicated:
			a.add(protocol.AdviceFix, protocol.AdviseRemoveDuplicate, h).Routine = true
		case view.Contact == Unreachable:
			a.add(protocol.AdviceBringBack, protocol.AdviseBringBackStandby, h).Routine = true
		case a.hasSickDisk(h):
			a.add(protocol.AdviceFix, protocol.AdviseRepairDisk, h).Routine = true
		case view.Current().Complaint != "" && !view.Current().Starting:
			a.add(protocol.AdviceFix, protocol.AdviseFixError, h).Routine = true
		}
	}
	for _, h := range a.facts.Drained {
		a.add(protocol.AdviceFix, protocol.AdviseEndDrain, HostID(h)).Routine = true
	}
}
