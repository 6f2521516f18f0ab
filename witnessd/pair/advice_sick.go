package pair

import "github.com/witnessd/witnessd/internal/protocol"

func (a *adviser) hasSickDisk(h HostID) bool { return a.host(h).Current().Health.Disk.IsSick() }

// adviseSickPrimary offers a switchover if that helps and no loss is known. The policy has no effect on a strict pair.
func (a *adviser) adviseSickPrimary() {
	r := a.r
	leave := protocol.AdviceStep{Code: protocol.AdviseLeaveSickPrimary, Host: string(r.Primary),
		Other: string(r.Mirror), Lossless: true}
	mayLoseCommits := a.w.explainDoubtOnMirror(*r) != ""
	if mayLoseCommits || a.hasSickDisk(r.Mirror) || !a.addRequest(leave, SwitchoverRequest{AcceptDiscard: true}) {
		a.add(protocol.AdviceFix, protocol.AdviseRepairDisk, r.Primary)
		return
	}
	if policy := r.Policy; !policy.Health.LeaveSick && !policy.Strict {
		policy.Health.LeaveSick = true
		step := protocol.AdviceStep{Code: protocol.AdviseEnableLeaveSick, Lossless: true}
		a.addRequest(step, CommandRequest{Body: SetPolicy{Policy: policy}})
	}
}

// adviseSickMirror is for a synchronous mirror. A strict pair's commits would wait for it even if it were drained.
func (a *adviser) adviseSickMirror() {
	a.add(protocol.AdviceFix, protocol.AdviseRepairDisk, a.r.Mirror)
	if !a.r.Policy.Strict {
		a.add(protocol.AdviceFix, protocol.AdviseDrainSickMirror, a.r.Mirror)
	}
}
