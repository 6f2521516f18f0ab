package lease

import (
	"fmt"
	"hash/crc32"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/lineage"
)

// Rules R27 and R28: a role says nothing about the data, because a host's disks may go back to an earlier state. The
// primary therefore marks how far commits were acknowledged, and partner and witness remember that. This file chooses
// the marks. The engine enforces them, because only it knows what a copy holds at the moment of a promotion or rejoin.

// DataFile is the part of the epoch file that protects the data.
type DataFile struct {
	// Since is [lineage.Marks.Since].
	Since uint64 `json:"since"`
	// Received is a mark on the last branch that this standby has received from its current primary. That primary must
	// have everything that this copy has of the branch. Before a rejoin, it may name the branch that is still to come.
	Received lineage.Mark `json:"received,omitzero"`
	// Joined is set while all that this standby holds is from its current primary. It covers a branch that no mark
	// names yet.
	Joined bool `json:"joined,omitempty"`
	// Former is the last mark of an earlier epoch that this host knew as a standby. It protects a former primary.
	// On a primary, it is the mark that came with its promotion.
	Former lineage.Mark `json:"former,omitzero"`
	// Keeps is set from a refused rejoin until an operator decides. The marks above then outlast any change of primary.
	Keeps bool `json:"keeps,omitempty"`
	// LossAccepted is set from an accepted loss until this copy has joined the history that followed it.
	LossAccepted bool `json:"loss_accepted,omitempty"`
}

// dataState is what this start knows of the pair's data.
type dataState struct {
	marks lineage.Marks
	own   lineage.Mark // the last mark that this host made as the primary
	// canceled is the end of its data when the mirror last lacked a commit whose wait was canceled.
	canceled lineage.Point

	// A mark can be newer than an observation, so awaited is compared only with one that began after awaitedAt.
	awaited   lineage.Mark
	awaitedAt Instant
	missing   bool // the last such observation lacked it

	continuity continuity
	catchUp    siteSample // what a restarted replica must hold to regain its continuity

	attempted lineage.Mark // the mark of the latest OpPromote
	refused   lineage.Mark // a mark that keeps this host from being the primary
	timeline  uint64       // the timeline that this host has announced for its next promotion; 0: none
}

func newDataState(f DataFile) dataState {
	marks := lineage.Marks{Since: f.Since, Acknowledged: f.Former}
	return dataState{marks: marks.Merge(lineage.Marks{Acknowledged: f.Received})}
}

// mergeMarks takes the marks of a message. A sender whose epoch this host has not entered may be overruled yet.
func (s *State) mergeMarks(m lineage.Marks, sender protocol.Epoch, o *out) {
	if sender > s.File.Epoch {
		return
	}
	d := &s.data
	f := &s.File.Data
	d.marks = d.marks.Merge(m)
	if d.marks.Since > f.Since {
		valid := lineage.Marks{Since: d.marks.Since}.Merge(lineage.Marks{Acknowledged: f.Former}).Acknowledged
		*f = DataFile{Since: d.marks.Since, Former: valid, LossAccepted: d.marks.Since > 1 && s.File.Primary != s.Self}
		*d = dataState{marks: d.marks, timeline: d.timeline, continuity: d.continuity}
		if f.LossAccepted { // even the same primary may have other data now, so this copy must be compared again
			s.File.Followed = min(s.File.Followed, protocol.Epoch(f.Since-1))
		}
		s.saveFile(o)
	}
	if !s.engine.Running && s.op == OpNone {
		// A stopped copy receives nothing. Waiting for the next observation would let a rebooted mirror be promoted first.
		d.awaited = d.marks.Acknowledged
		d.compareAwaited(s.engine.History)
	}
}

// keepPromotionMark adds the mark of a message that makes this host the primary to the file, which the new epoch is
// about to save. A reverted host could otherwise remember its role across a reboot, but not the mark that it lacks.
func (s *State) keepPromotionMark(primary string, m lineage.Marks) {
	if primary == s.Self {
		s.File.Data.Former = s.data.marks.Merge(m).Acknowledged
	}
}

// addDataToEarlierSaves puts the marks into every save of this epoch that the step has emitted. After a power cut
// between two saves, a standby would otherwise know its new primary, but not what that primary must hold. The rest of
// the file must wait for the actions in between, such as a fence.
func (s *State) addDataToEarlierSaves(o *out) {
	for i, a := range o.actions {
		if save, ok := a.(Save); ok && save.File.Epoch == s.File.Epoch {
			// An accepted loss changes both.
			save.File.Data = s.File.Data
			save.File.Followed = s.File.Followed
			o.actions[i] = save
		}
	}
}

// leaveEpochData drops what held only for the epoch that ends. If another host was the primary, a standby may be ahead
// of the pair with commits that were never acknowledged.
func (s *State) leaveEpochData(epoch protocol.Epoch, primary string) {
	f := &s.File
	f.Data.Keeps = f.Data.Keeps && primary != s.Self
	if !f.Data.Keeps && (primary != f.Primary || (f.Hosts != nil && epoch > f.Epoch+1)) {
		f.Data.Received = lineage.Mark{}
		f.Data.Joined = false
	}
	if own := s.data.own; primary != s.Self && !own.IsZero() && own.Epoch == uint64(f.Epoch) {
		s.data.continuity = continuityPrimary // it has served, so its data was the pair's
	}
	s.data.timeline = 0
}

// compareWithMarks checks a new observation against the marks. wasPrimary describes the previous one: unless that
// saw a running server, mergeMarks may have set awaited while this one was under way.
func (s *State) compareWithMarks(e *Observation, wasPrimary bool, now Instant) {
	d := &s.data
	if e.History == nil {
		d.missing = false
		return
	}
	primary := e.Role == RolePrimary
	if !primary && (e.History.Contains(d.refused.Point) || e.History.LossAccepted) {
		d.refused = lineage.Mark{}
	}
	if e.Began >= d.awaitedAt {
		d.compareAwaited(e.History)
		staysSynchronous := primary && wasPrimary && e.Commits != CommitsAlone
		if d.missing && staysSynchronous && d.awaited.SameBranch(e.History.End()) {
			d.refused = d.awaited // it was resumed from a snapshot with memory; see also checkOpenPrimary
		}
		d.awaited = d.marks.Acknowledged
		d.awaitedAt = now
	}
	d.missing = d.missing && !primary
}

func (d *dataState) compareAwaited(h *lineage.History) {
	d.missing = h.Lacks(d.awaited.Point) && !h.LossAccepted
}

// advanceMarks adds what this host's own database shows. A host that may be a clone adds nothing, but saves the marks
// that it gets: it saves their epoch too, and after a reboot would name a primary without knowing what that must hold.
func (s *State) advanceMarks(now Instant, o *out) {
	switch {
	case s.data.marks.Since == 0:
		return
	case s.File.Data.Keeps:
	case s.File.Primary != s.Self:
		s.saveFormerMark(o)
		s.markReceived(o)
	case s.isServing(now) && !s.mayBeCopy():
		s.markAcknowledged()
	}
	if !s.mayBeCopy() {
		s.announceTimeline()
	}
}

// markAcknowledged makes the primary's mark. While a failover is possible, it covers only what the mirror has
// confirmed. A mark that is made with a sole right is on the mirror before the pair arms again (rule R8).
func (s *State) markAcknowledged() {
	d := &s.data
	e := &s.engine
	point := e.Confirmed
	if e.CanceledWaits {
		d.canceled = e.History.End()
		d.canceled.Offset = max(d.canceled.Offset, e.CanceledOffset)
	}
	if s.trustedSole() && e.Commits == CommitsAlone {
		point = e.History.End()
	}
	if !point.SameBranch(e.History.End()) {
		return // an earlier branch may be the partner's, whose end there includes unacknowledged commits
	}
	if known := d.marks.Acknowledged; known.SameBranch(point) {
		point.Offset = max(point.Offset, known.Offset)
	}
	d.own = lineage.Mark{Epoch: uint64(s.File.Epoch), Revision: uint64(s.File.Revision), Point: point}
	d.marks = d.marks.Merge(lineage.Marks{Acknowledged: d.own})
}

// reportedMarks returns the marks for witness and partner. The primary's mark then includes its canceled waits, so that
// the mirror is not promoted without those commits. This host keeps that part only if it comes back in a response. If
// nobody has received it, the mirror was rightly promoted, and this host saves the commits and rejoins. If it arrives
// before the new primary's first mark, this host keeps the commits until an operator decides (rule R28).
func (s *State) reportedMarks() lineage.Marks {
	d := &s.data
	mark := d.own
	if mark.Epoch != uint64(s.File.Epoch) || !mark.SameBranch(d.canceled) || d.canceled.Offset <= mark.Offset {
		return d.marks
	}
	mark.Point = d.canceled
	return d.marks.Merge(lineage.Marks{Acknowledged: mark})
}

func (s *State) saveFormerMark(o *out) {
	for _, m := range [...]lineage.Mark{s.data.marks.Acknowledged, s.data.own} {
		if former := &s.File.Data.Former; former.Epoch < m.Epoch && m.Epoch < uint64(s.File.Epoch) {
			*former = m
			s.saveFile(o)
		}
	}
}

// noteManualPromotion records that a standby has begun a branch of its own, which its primary need not have.
func (s *State) noteManualPromotion(now Instant, o *out) {
	if s.File.Data.Joined && !s.File.Data.Keeps && s.runsAsPrimary() {
		s.updateFence(now, o) // the fence must not wait for the disk
		s.File.Data.Joined = false
		s.saveFile(o)
	}
}

// markReceived records the branch that a standby receives. The mirror also extends the mark to its own end on that
// branch, which has no lag. A replica must not, because it can be ahead of the mirror.
func (s *State) markReceived(o *out) {
	mark := &s.data.marks.Acknowledged
	received := &s.File.Data.Received
	end := s.engine.History.EndOf(mark.Point)
	// A crashed primary, or a host that has lost its file, has no mark. Until it rejoins, this one protects its commits.
	first := received.IsZero() && !mark.IsZero()
	newBranch := !end.IsZero() && !end.SameBranch(received.Point)
	if mark.Epoch == uint64(s.File.Epoch) && (first || newBranch) {
		*received = *mark
		s.saveFile(o)
	}
	if mark.IsFromPrimary() && end.SameBranch(received.Point) && !s.IsReplica() && !s.mayBeCopy() {
		mark.Offset = max(mark.Offset, end.Offset)
	}
}

// announceTimeline reserves the next timeline as soon as a promotion lies ahead. The request whose answer permits the
// promotion (rule R10) then carries it, so the next primary skips it even if this host is never heard again.
func (s *State) announceTimeline() {
	d := &s.data
	e := &s.engine
	// The timelines of an unrelated database with a higher series would displace the pair's for good.
	end := e.History.End()
	mark := d.marks.Acknowledged
	if related := end.Series == mark.Series || end.Offset >= mark.Offset; related && !end.IsZero() &&
		e.UsedTimeline > 0 {
		d.marks = d.marks.Merge(lineage.Marks{Timeline: lineage.Timeline{Series: end.Series, Number: e.UsedTimeline}})
	}
	used := &d.marks.Timeline
	mayFailOver := s.vanished || s.epoch.crashWaitUntil != 0 // the database has just crashed
	switch {
	case used.Number == 0 || !s.engineObserved || s.op == OpPromote:
	case e.Role == RolePrimary:
		d.timeline = 0
	case !s.isPrimary() || s.isLeaving() || mayFailOver:
	case d.timeline != used.Number || used.Claim == 0 || e.UsedTimeline >= d.timeline:
		used.Number++
		d.timeline = used.Number
		used.Claim = 1 + uint64(crc32.ChecksumIEEE([]byte(s.Incarnation)))
	}
}

// addMarks adds to an operation what the engine must enforce.
func (s *State) addMarks(do *Do) {
	d := &s.data
	switch do.Op {
	case OpPromote:
		d.attempted = d.marks.Acknowledged
		do.Mark = d.attempted.Point
		do.UsedTimeline = d.marks.Timeline.Number
		if d.timeline > 0 {
			do.UsedTimeline = d.timeline - 1
		}
	case OpFollow, OpTask:
		received := s.File.Data.Received
		if received.IsFromPrimary() {
			received.Point = received.WholeBranch()
		}
		do.Keep = [...]lineage.Point{d.marks.Acknowledged.Point, s.File.Data.Former.Point, received.Point}
		do.Joined = s.File.Data.Joined
		do.LossAccepted = s.File.Data.LossAccepted
	default:
	}
}

// noteDataResult records whether the engine has refused an operation over the marks.
func (s *State) noteDataResult(e *EngineDone, o *out) {
	d := &s.data
	f := s.File.Data
	current := s.opEpoch == s.File.Epoch // otherwise the operation's marks may be void
	switch {
	case e.Older:
		d.refused = d.attempted
	case e.KeepsCommits && current:
		f.Keeps = true
	case e.Op == OpFollow && e.Err == "":
		if f.Keeps {
			f.Keeps = false
			f.Joined = false
			f.Received = lineage.Mark{}
		}
		d.refused = lineage.Mark{}
		f.LossAccepted = f.LossAccepted && !current
		f.Joined = f.Joined || (current && f.Since > 0)
	}
	if f != s.File.Data {
		s.File.Data = f
		s.saveFile(o)
	}
}

// lacksMark reports whether this copy is proved to lack an acknowledged commit, and is not catching up.
func (s *State) lacksMark() bool {
	return !s.data.refused.IsZero() || (s.data.missing && !s.engine.Following)
}

// checkOpenPrimary handles a mark that arrives after the primary has opened, as when the witness was unreachable. A
// primary gains nothing of other branches, so the age of the observation does not matter. If it already commits alone,
// stopping it would save nothing; the standbys then keep their commits (rule R28).
func (s *State) checkOpenPrimary() {
	e := &s.engine
	mark := s.data.marks.Acknowledged
	if e.Role != RolePrimary || e.Commits == CommitsAlone || e.History == nil || mark.SameBranch(e.History.End()) {
		return
	}
	final := *e.History
	final.Exact = true
	if final.Lacks(mark.Point) && !final.LossAccepted {
		s.data.refused = mark
	}
}

// checkSeries refuses a primary whose disks went back to before a major upgrade. It lacks every commit of
// the new version, and must not be converted again either.
func (s *State) checkSeries() {
	e := &s.engine
	mark := s.data.marks.Acknowledged
	if !s.isPrimary() || (e.Role == RolePrimary && e.Commits == CommitsAlone) {
		return // see checkOpenPrimary
	}
	if e.History.Predates(mark.Point) && !e.History.LossAccepted {
		s.data.refused = mark
	}
}

// olderText explains why a host that is older than the pair stays closed, or returns "".
func (s *State) olderText() string {
	if !s.lacksMark() || s.File.Primary != s.Self {
		return ""
	}
	return fmt.Sprintf("this host is older than the pair: it lacks acknowledged commits, as after the restore of a disk "+
		"or snapshot, and stays closed; witnessctl pair show %s lists the choices", s.File.Name)
}
