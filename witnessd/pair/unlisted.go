package pair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/witnessd/witnessd/internal/protocol"
)

// maxUnlisted bounds what hosts outside a pair can make the leader store. It is more than the hosts of any pair.
const maxUnlisted = 32

// unlistedFile is an epoch file from after the backup, as reported by a host that the restored record lacks. It holds
// up the adoption, but is never adopted without an operator: any host could join any pair on its own word (rule R25).
type unlistedFile struct {
	host     HostID
	instance string
	epoch    protocol.Epoch // 0: the host has not reported, but was waived as the mirror that another host's file names
	waived   bool
}

// unlistedFiles has one entry for each host. It is never changed in place, because a Watch is passed by value.
type unlistedFiles []unlistedFile

// find returns the zero value for an unknown host.
func (files unlistedFiles) find(h HostID) unlistedFile {
	for _, f := range files {
		if f.host == h {
			return f
		}
	}
	return unlistedFile{}
}

func (files unlistedFiles) with(f unlistedFile) unlistedFiles {
	others := slices.DeleteFunc(slices.Clone(files), func(o unlistedFile) bool { return o.host == f.host })
	isNew := len(others) == len(files)
	if isNew && len(files) >= maxUnlisted && !f.waived {
		return files
	}
	return append(others, f)
}

func (files unlistedFiles) latestEpoch() (latest protocol.Epoch) {
	for _, f := range files {
		latest = max(latest, f.epoch)
	}
	return latest
}

func (w *Watch) trackUnlisted(r *Record, rep *Report) {
	if r.Stage != StageReady && rep.Epoch > max(r.Epoch, w.unlisted.find(rep.Host).epoch) {
		w.unlisted = w.unlisted.with(unlistedFile{host: rep.Host, instance: rep.Member.Instance, epoch: rep.Epoch})
	}
}

// unlistedHost is rule R25. It returns a host that an epoch file names and the restored record lacks. That host may
// have become the primary since the backup, so it is added, and the adoption waits for it like for any other.
func unlistedHost(r Record, w *Watch) (Replica, bool) {
	for i := range w.hostCount() {
		s := w.reportAt(i)
		for _, c := range s.Report.EpochHosts {
			if s.Report.Epoch >= r.Epoch && !r.hasHost(HostID(c.Host)) {
				return asReplica(c), true
			}
		}
	}
	return Replica{}, false
}

// MayBeForgotten reports whether a host that the record lacks may have joined after the backup from which the witness
// was restored. Until a member reports, that host may have the only copy, so it must not be told that it was removed,
// which stops its database. Nor is it added: any host could join any pair on its own word (rule R25).
func MayBeForgotten(r *Record, w *Watch, rep *Report) bool {
	fromFormerWitness := len(rep.EpochHosts) > 0 && rep.Revision.Generation() < r.Revision.Generation()
	memberHasReported := w.Seen[0].Heard || w.Seen[1].Heard
	return r.Stage != StageRemoved && fromFormerWitness && !memberHasReported
}

// unannouncedReplica returns the addresses of a host that unlistedHost has added. After the adoption they would wait
// for the primary (see announceReplica), which may be lost, and the host could not be promoted without them.
func unannouncedReplica(r Record, w *Watch) (Member, bool) {
	for _, c := range r.Replicas.All() {
		rep := &w.lastKnown(r, c.Host).Report
		if m := rep.Member; c.LinkAddress == "" && m.LinkAddress != "" && m.Instance == c.Instance && rep.Followed > 0 {
			return m, true
		}
	}
	return Member{}, false
}

// checkPrimaryIsListed requires that an operator adds a primary that joined a pair without replicas after the backup.
func (q *checklist) checkPrimaryIsListed(r *Record, roll *rollCall, epoch protocol.Epoch, primary HostID) {
	ok := r.hasHost(primary)
	q.require(ok, "the primary is a member of the pair", ReasonHostConflict, func() string {
		return fmt.Sprintf("the primary of epoch %d is %s", epoch, primary) + either(ok, "", fmt.Sprintf(
			", which joined after the backup; it stays the primary if you run %s", roll.find(primary).addCommand(r)))
	})
}

// namesUnlistedMirror reports whether the mirror of a pair without replicas was replaced after the backup. The record
// cannot add the new mirror as unlistedHost does, because the report does not name its instance.
func namesUnlistedMirror(r *Record, rep *Report) bool {
	return len(rep.EpochHosts) == 0 && rep.Epoch > r.Epoch && rep.EpochMirror != "" && !r.hasHost(rep.mirrorInFile())
}

// checkUnlistedMirror requires proof that such a mirror has not taken over, or it would accept writes beside the
// adopted primary (rule R25). A primary that still serves was not replaced, unless it serves by break glass, and one
// that reaches the mirror would have learned of a later epoch.
func (q *checklist) checkUnlistedMirror(r *Record, roll *rollCall) {
	primary := roll.newest
	if !namesUnlistedMirror(r, primary) {
		return
	}
	mirror := roll.find(primary.mirrorInFile())
	notReplaced := (primary.Serving && !primary.Override) || primary.HearsPartner
	ok := (roll.find(primary.Host).current && notReplaced) || mirror.standing == waived
	q.require(ok, string(mirror.host)+" has not taken over", ReasonFileMissing, func() string {
		if ok {
			return fmt.Sprintf("%s became the mirror after the backup", mirror.host)
		}
		remedy := "bring it back"
		if mirror.standing == heard {
			remedy = "run " + mirror.addCommand(r)
		}
		return fmt.Sprintf("%s became the mirror after the backup and may have taken over, and %s cannot reach it; %s or, "+
			"only if it is gone for good and stays off, run %s", mirror.host, primary.Host, remedy, adoptCommand(r, mirror.host))
	})
}

// checkUnlistedFiles requires that an operator adds or gives up each host whose epoch no listed host knows. That host
// may have the only copy of acknowledged commits, or even accept writes.
func (q *checklist) checkUnlistedFiles(r *Record, roll *rollCall, known protocol.Epoch) {
	for _, e := range roll.hosts {
		if e.file.epoch <= known {
			continue
		}
		ok := e.standing == waived
		q.require(ok, string(e.host)+" is added or given up", ReasonHostConflict, func() string {
			return fmt.Sprintf("%s joined after the backup, and may have newer data (epoch %d)", e.host, e.file.epoch) +
				either(ok, "", fmt.Sprintf("; run %s, or switch it off and run %s", e.addCommand(r), adoptCommand(r, e.host)))
		})
	}
}

// addCommand returns the command that adds a host which the record lacks. It guesses no instance, because only another
// restore could undo a wrong one.
func (e *rollEntry) addCommand(r *Record) string {
	return fmt.Sprintf("witnessctl replica add %s --host %s=%s", r.Name, e.host,
		cmp.Or(e.file.instance, "INSTANCE, with the instance's name from its witness-agent.yaml"))
}
