package pair

import (
	"fmt"
	"slices"
)

// maxUnlisted bounds what hosts outside a pair can make the leader store. It is more than the hosts of any pair.
const maxUnlisted = 32

// unlistedFile is an epoch file from after the backup, as reported by a host that the restored record lacks. It holds
// up the adoption, but is never adopted without an operator: any host could join any pair on its own word (rule R25).
type unlistedFile struct {
	host     HostID
	instance string
	epoch    Epoch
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
	if len(others) == maxUnlisted {
		return files
	}
	return append(others, f)
}

func (files unlistedFiles) latestEpoch() (latest Epoch) {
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

// checkUnlistedFile requires that an operator adds or gives up a host whose epoch no listed host knows. That host may
// have the only copy of acknowledged commits, or even accept writes.
func (q *checklist) checkUnlistedFile(r *Record, f unlistedFile) {
	q.require(f.waived, string(f.host)+" is added or given up", ReasonHostConflict, func() string {
		return fmt.Sprintf("%s joined after the backup, and may have newer data (epoch %d)", f.host, f.epoch) +
			either(f.waived, "", fmt.Sprintf("; run witnessctl replica add %s --host %s=%s, or switch it off and run "+
				"witnessctl pair adopt %[1]s --host %[2]s", r.Name, f.host, f.instance))
	})
}
