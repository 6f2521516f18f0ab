package pair

import "fmt"

// FormVerdict is rule R16 for a new pair: its first epoch is committed only when both agents report no right
// and no promise outstanding under another id, and nothing else speaks against it.
func FormVerdict(r Record, w Watch, now Instant) Verdict {
	q := inquire(AskForm, "may the pair begin?")
	q.form(r, w, now)
	return q.verdict
}

// mayForm is FormVerdict without its sentences, as the leader asks at each step.
func mayForm(r Record, w Watch, now Instant) bool {
	q := inquiry{brief: true}
	q.form(r, w, now)
	return !q.no
}

func (q *inquiry) form(r Record, w Watch, now Instant) {
	for i, m := range r.Members {
		s := w.Seen[i]
		if !q.hears(r, w, m.Host, now) {
			continue // nothing else is known of it
		}
		// An agent that knows of the pair before it begins need not fear that it has forgotten a promise.
		q.require(s.Report.FileKnown, string(m.Host)+" knows of the pair", ReasonHostSilent, func() string {
			return fmt.Sprintf("%s %s", m.Host, knowsText(s))
		})
		q.require(!s.Report.OtherRight, string(m.Host)+" is free", ReasonHostBusy, func() string {
			return fmt.Sprintf("%s instance %s %s", m.Host, m.Instance, busyText(s))
		})
		q.require(!s.Report.Engine.Watched, string(m.Host)+" may act", ReasonWatched, func() string {
			if s.Report.Engine.Watched {
				return fmt.Sprintf("instance %s on %s is only watched: somebody else decides who serves", m.Instance, m.Host)
			}
			return "its agent drives the instance"
		})
		q.require(s.Report.Complaint == "", string(m.Host)+" has no complaint", ReasonHostConflict, func() string {
			return orElse(s.Report.Complaint, "no complaint")
		})
	}
	if !w.Fresh(r, r.Primary, now) || !w.Fresh(r, r.Mirror, now) {
		return
	}
	p, m := w.seen(r, r.Primary).Report.Engine, w.seen(r, r.Mirror).Report.Engine
	q.require(p.SystemID != "", "primary has data", ReasonPrimaryData, func() string {
		return fmt.Sprintf("%s has %s", r.Primary, orElse(p.SystemID,
			"no database: initialize it, or name the other host as primary"))
	})
	q.require(m.SystemID == "" || m.SystemID == p.SystemID, "mirror is empty or a copy",
		ReasonForeignData, func() string {
			return fmt.Sprintf("%s holds database %s, %s holds %s; nothing was touched", r.Mirror,
				orElse(m.SystemID, "none"), r.Primary, orElse(p.SystemID, "none"))
		})
	// A mirror's data are replaced by its primary's. Of two former members of a pair, the wrong one is easily named.
	q.require(!m.later(p), "primary has the later data", ReasonPrimaryData, func() string {
		return fmt.Sprintf("%s goes to %d:%X, %s to %d:%X; nothing was touched: remove the pair and create it with %s as "+
			"primary, or, if its data are not wanted, empty its data directory", r.Primary, p.Timeline, p.Position, r.Mirror,
			m.Timeline, m.Position, r.Mirror)
	})
}

// hears requires that a host is not silent. What a silent one said before may not be so any more: whoever asks for more
// of it stops there.
func (q *inquiry) hears(r Record, w Watch, h HostID, now Instant) bool {
	fresh := w.Fresh(r, h, now)
	q.require(fresh, string(h)+" is heard", ReasonHostSilent, func() string {
		return w.age(r, h, now)
	})
	return fresh
}

// epochsUnheard is more epochs than a host can have been through while the other one heard of none. An epoch
// file that turns up although an operator spoke for it must be older than what was adopted.
const epochsUnheard = 100_000

// adoption is rule R15: one longest lease after the restored witness has a leader, and with both agents'
// files (or an operator's word for a missing one), the highest epoch + 1 goes to that epoch's primary, sole.
func adoption(r Record, w Watch, now Instant) (Adopt, Verdict) {
	q := inquire(AskAdopt, "may the restored pair be adopted?")
	epoch, primary, longest := r.Epoch, r.Primary, r.LongestLease
	unheard := Epoch(0)
	for i, m := range r.Members {
		s := w.Seen[i]
		q.require(s.Heard && s.Report.FileKnown || w.spoken[i],
			string(m.Host)+" has reported its epoch file", ReasonFileMissing, func() string {
				return fmt.Sprintf("%s: %s", m.Host, fileText(s, w.spoken[i]))
			})
		if !s.Heard || !s.Report.FileKnown {
			unheard = epochsUnheard
			continue
		}
		longest = max(longest, s.Report.LongestLease)
		if s.Report.Epoch > epoch {
			epoch, primary = s.Report.Epoch, s.Report.EpochPrimary
		}
	}
	waited := now.Sub(w.Since)
	q.require(waited >= longest, "one longest lease has passed", ReasonGrace, func() string {
		return fmt.Sprintf("%v of %v passed", round(waited), longest)
	})
	q.require(r.index(primary) >= 0, "the primary is of the pair", ReasonHostConflict, func() string {
		return fmt.Sprintf("epoch %d is of %s, the restored pair is of %s and %s", epoch, primary,
			r.Members[0].Host, r.Members[1].Host)
	})
	cause := fmt.Sprintf("highest epoch reported is %d of %s", epoch, primary)
	return Adopt{Epoch: epoch + unheard + 1, Primary: primary, Cause: cause}, q.verdict
}

func busyText(s Seen) string {
	if s.Heard && s.Report.OtherRight {
		return "still holds a right or a promise under another pair id; remove that pair first"
	}
	return "holds no other right"
}

func knowsText(s Seen) string {
	if s.Heard && s.Report.FileKnown {
		return "has an epoch file for it"
	}
	return "has no epoch file for it yet"
}

func fileText(s Seen, spoken bool) string {
	switch {
	case spoken:
		return "an operator spoke for it"
	case !s.Heard:
		return "not heard; bring it back, or speak for it: witnessctl pair adopt"
	case !s.Report.FileKnown:
		return "it has no epoch file; speak for it: witnessctl pair adopt"
	default:
		return fmt.Sprintf("epoch %d of %s", s.Report.Epoch, s.Report.EpochPrimary)
	}
}
