package pair

import "fmt"

// shutdownSwitchover is the switchover that a primary asks for because its host is shutting down.
//
// The alternative is not that the primary keeps serving, so the rules are weaker than for an operator. An armed pair
// would fail over a lease later whatever the warnings say, and a switchover is the cheaper way there. An exposed pair
// moves only if an operator could move it: the promotion then needs the primary's proof that the mirror has everything
// (rule R5). A drained host takes over, as in a failover. A paused pair stays where it is.
func shutdownSwitchover(r Record, w Watch, now Instant) (Procedure, bool) {
	p := w.Host(&r, r.Primary, now).Current()
	if !p.AskSwitchover || p.Epoch != r.Epoch || r.Mode != ModeAutomatic || w.epochReleased(r) {
		return Procedure{}, false
	}
	follows := w.Host(&r, r.Mirror, now).Follows()
	if !MaySwitchOver(r, w, now) && !(follows && mayFailOverOnLoss(r, w, now)) {
		return Procedure{}, false
	}
	return Procedure{
		ID: r.procedureID(), Kind: KindSwitchover, Step: StepRelease, Epoch: r.Epoch, Target: r.Mirror,
		Timeout: r.Policy.ReleaseTimeout, Reason: fmt.Sprintf("%s is shutting down", r.Primary),
	}, true
}

// MirrorIsOptional reports whether the primary has released commits because its mirror's host is drained or shutting
// down, so that switching that host off delays no commit.
func MirrorIsOptional(r Record, w Watch, now Instant) bool {
	p := w.Host(&r, r.Primary, now)
	return p.Serves() && p.Current().MirrorOptional && r.Right == RightSole
}

// AwaitsCommitRelease reports whether the primary will release commits for a drained mirror and has not yet. The
// primary of a strict pair never does, so nothing is awaited from it.
func AwaitsCommitRelease(r Record, w Watch, now Instant) bool {
	p := w.Host(&r, r.Primary, now)
	return p.Serves() && !r.Policy.Strict && !MirrorIsOptional(r, w, now)
}

// SettledForDrain reports whether a pair whose mirror is on a drained host is as a drain leaves it: the mirror
// replicates, and commits do not wait for it.
func SettledForDrain(r Record, w Watch, now Instant) bool {
	return MirrorIsOptional(r, w, now) && w.Host(&r, r.Mirror, now).Follows()
}
