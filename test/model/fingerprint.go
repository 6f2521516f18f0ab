package main

import (
	"encoding/binary"
	"hash/maphash"
	"reflect"
	"strconv"
	"time"
	"unsafe"

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// Two states are equivalent if no future behavior can distinguish them. The fingerprint therefore encodes
// instants relative to now, and clamps old ones. Epochs, revisions and terms are relative to the record's, run
// and start ids are relative to the current ones, and display-only fields are omitted. Otherwise a pair that
// simply keeps running would never reach the same state twice.
//
// A field plan lists the fields of a type with their encodings. Plans are built by reflection, so a field added
// to a production type is included automatically.

// longAgo is further back than any rule looks. Some instants need less; see horizons. A frozen agent evaluates
// none of its instants, so all of them are kept.
const longAgo = 10 * step

// horizon is how far in the past an instant still matters.
type horizon uint8

const (
	far      horizon = iota // longAgo
	gone                    // the code only checks whether the instant has passed
	oneLease                // one longest lease
	message                 // as long as a message can be in flight
	twoLeases
)

// horizons maps "Type.field" to its horizon. The default is far.
var horizons = map[string]horizon{
	"Watch.LeaseUntil": gone, "Watch.Since": oneLease, "Watch.ReleasedAt": oneLease, "Watch.agreedSince": oneLease,
	"Seen.At": twoLeases, "claim.namedAt": oneLease, "claim.blocked": gone,
	"claim.partnerAlive": oneLease,
	"State.witnessLease": gone, "State.partnerLease": gone, "State.promise": gone, "State.retryAt": gone,
	"syncProof.notUntil": gone, "Mark.Until": gone, "Renew.Until": gone,
	"State.partnerSeen": oneLease, "State.orderAt": oneLease, "State.mirrorOK": oneLease, "State.Started": oneLease,
	"State.followSeen": message, "State.termSent": message, "State.gateClosedAt": message, "syncProof.since": message,
}

type measure uint8

const (
	plain measure = iota
	instant
	revision
	epoch
	term
	position
	few // a counter of which only the first few values matter
	text
	unnumbered  // text without its digits, which count failures
	runNumber   // of a database's process, as a string
	startNumber // of an agent
	procedure
	pointer
	omitted
)

type field struct {
	offset  uintptr
	size    uintptr
	measure measure
	horizon horizon
	deep    []field // of a pointer
}

// ignoredFields lists, as "Type.field", the fields that affect no decision and the counters that are encoded
// separately.
var ignoredFields = map[string]bool{
	"Record.Name": true, "Record.Pause": true, "Record.Last": true, "Record.Changed": true, "Record.EpochChanged": true,
	"Policy.Profile": true, "Procedure.By": true, "Procedure.Reason": true, "Procedure.Started": true,
	"Procedure.Limits":    true, // affects only other pairs, and the model has one
	"Report.RequestCause": true, "Report.Sequence": true, "Report.FenceLevel": true,
	"State.requestWhy": true, "State.opID": true, "File.Name": true, "WitnessSays.Name": true,
	"Look.Shown": true, "Report.Shown": true, "Engine.ServeIn": true, "Engine.NotPromotable": true,
	"Record.Cost": true, "Policy.Targets": true, "Watch.served": true, "Watch.risks": true, // cost accounting
	"Report.Address": true, "Watch.duplicates": true, "Watch.refusedAt": true,
	"Report.Urgent": true, // no host announces a long interval here
	// No check fails here.
	"Engine.NotReady": true, "Engine.SwitchoverBlocked": true, "Engine.RestartBlocked": true, "Engine.Critical": true,
	"Engine.Commits": true, "Engine.Lacks": true, "Engine.LacksMore": true,
	"Record.Shared": true, "Record.Former": true, "Report.Shared": true, // shared configuration
	"Says.Addresses": true, "Procedure.Campaign": true,
	// No pair is drilled here.
	"Record.Drill": true, "Record.Drilled": true, "Record.DrillDone": true, "Policy.Drills": true, "Report.Drill": true,
	"Watch.drill":   true,
	"State.opBegan": true, "State.backoff": true, // the length of a backoff; only its existence matters
}

// plans holds the field plan of each type in a state, in memory order.
var plans = makePlans()

func makePlans() map[reflect.Type][]field {
	all := map[reflect.Type][]field{}
	for _, v := range []any{pair.Record{}, pair.Watch{}, pair.Report{}, hold.State{}, hold.File{}, hold.Mark{},
		hold.Says{}, hold.WitnessSays{}} {
		all[reflect.TypeOf(v)] = appendPlan(nil, reflect.TypeOf(v), 0, "", "")
	}
	return all
}

func appendPlan(p []field, t reflect.Type, at uintptr, of, name string) []field {
	if ignoredFields[of+"."+name] {
		return p
	}
	m := measureOf(t, name)
	switch {
	case m == pointer:
		return append(p, field{offset: at, size: t.Size(), measure: pointer, deep: appendPlan(nil, t.Elem(), 0, "", "")})
	case m != plain:
		return append(p, field{offset: at, size: t.Size(), measure: m, horizon: horizons[of+"."+name]})
	}
	switch t.Kind() {
	case reflect.Struct:
		for f := range t.Fields() {
			p = appendPlan(p, f.Type, at+f.Offset, t.Name(), f.Name)
		}
		return p
	case reflect.Array:
		for k := range t.Len() {
			p = appendPlan(p, t.Elem(), at+uintptr(k)*t.Elem().Size(), "", "")
		}
		return p
	case reflect.Bool, reflect.Int, reflect.Int64, reflect.Uint64, reflect.Uint8:
		return append(p, field{offset: at, size: t.Size(), measure: plain})
	case reflect.String:
		return append(p, field{offset: at, measure: text})
	default:
		panic("model: no measure for field " + name + " of type " + t.String())
	}
}

func measureOf(t reflect.Type, name string) measure {
	switch t {
	case reflect.TypeFor[hold.Instant](), reflect.TypeFor[pair.Instant]():
		return instant
	case reflect.TypeFor[hold.Revision](), reflect.TypeFor[pair.Revision]():
		return revision
	case reflect.TypeFor[hold.Epoch](), reflect.TypeFor[pair.Epoch]():
		return epoch
	case reflect.TypeFor[pair.Term]():
		return term
	}
	switch name {
	case "TermHeard", "Term", "term":
		return term
	case "Challenge", "challenge":
		return instant
	case "Position", "MirrorFlushed", "baseline":
		return position
	case "keepsUp", "failures":
		return few
	case "complaint", "Complaint":
		return unnumbered
	case "Run", "run", "prepared":
		return runNumber
	case "Start":
		return startNumber
	}
	switch {
	case name == "ID" && t.Kind() == reflect.String:
		return procedure
	case t.Kind() == reflect.Pointer:
		return pointer
	default:
		return plain
	}
}

// encoder serializes a state for its fingerprint. plan.go explains which states are equivalent.
type encoder struct {
	buf     []byte
	s       *state
	run     int
	start   int
	numbers numbering
	keepAll bool // ignore horizons
}

var seed = maphash.MakeSeed()

func (e *encoder) fingerprint(s *state) uint64 {
	e.buf, e.s = e.buf[:0], s
	e.run, e.start = 0, 0
	e.putStruct(s.record)
	e.putInt(int64(s.cuts))
	e.putInt(int64(s.faults))
	e.putInt(int64(s.off))
	e.putBool(s.stall)
	e.putBool(s.glassBroken)
	if e.putBool(s.clone != nil); s.clone != nil {
		e.putStruct(&s.clone.state)
	}
	e.putLeader(s.leader)
	e.putLeader(s.stale)
	ids := e.numberWrites()
	for _, h := range s.hosts {
		e.putHost(h, ids)
	}
	e.putWriteSet(s.acked, ids)
	e.putWriteSet(s.forgiven, ids)
	e.putInt(int64(len(s.queue)))
	e.putBool(s.moves == 0)
	for _, i := range s.queue {
		e.putItem(i)
	}
	for _, i := range s.late {
		e.putItem(i)
	}
	return maphash.Bytes(seed, e.buf)
}

func (e *encoder) putInt(v int64) { e.buf = binary.LittleEndian.AppendUint64(e.buf, uint64(v)) }

func (e *encoder) putBool(v bool) {
	if v {
		e.buf = append(e.buf, 1)
	} else {
		e.buf = append(e.buf, 0)
	}
}

func (e *encoder) putLeader(l *leaderState) {
	e.putBool(l != nil)
	if l == nil {
		return
	}
	e.putRelative(term, uint64(l.term))
	e.putStruct(&l.watch)
	if l == e.s.stale {
		e.putStruct(l.record)
	}
}

func (e *encoder) putHost(h *host, ids *numbering) {
	e.run, e.start = h.db.run, h.start
	d := &h.db
	for _, v := range []bool{h.alive, h.frozen, h.managed, h.known, h.endless, d.data, d.running, d.primary, d.following,
		d.held, d.opened, d.draining} {
		e.putBool(v)
	}
	e.putInstant(uint64(h.fence), oneLease)
	e.putInt(int64(h.boots))
	e.putInt(int64(d.settled))
	e.putInt(int64(len(d.log)))
	for _, id := range d.log {
		e.putInt(int64(ids[id]))
	}
	e.putInt(int64(h.op.Op))
	e.putStruct(&h.file)
	e.keepAll = h.frozen
	e.putStruct(&h.mark)
	if h.alive && h.managed {
		e.putStruct(&h.state)
	}
	e.keepAll = false
	for _, i := range h.waiting {
		if i != nil {
			e.putItem(i)
		}
	}
}

// numbering renumbers writes by their first position in a log, because the ids themselves do not matter.
type numbering [32]int8

func (e *encoder) numberWrites() *numbering {
	e.numbers = numbering{}
	next := int8(1)
	for _, h := range e.s.hosts {
		for _, id := range h.db.log {
			if e.numbers[id] == 0 {
				e.numbers[id] = next
				next++
			}
		}
	}
	return &e.numbers
}

func (e *encoder) putWriteSet(set uint32, ids *numbering) {
	var out int64
	for id := range uint8(32) {
		switch {
		case set&(1<<id) == 0:
		case ids[id] != 0:
			out |= 1 << ids[id]
		default:
			out += 1 << 32 // in neither log
		}
	}
	e.putInt(out)
}

func (e *encoder) putItem(i *item) {
	h := e.s.hosts[i.host]
	e.run, e.start = h.db.run, h.start
	e.buf = append(e.buf, byte(i.kind), byte(i.host))
	e.putInstant(uint64(i.born), message)
	e.putBool(i.twice)
	e.putBool(i.asks)
	if i.kind != commit {
		e.putInt(int64(h.start - i.start))
	}
	e.putInstant(uint64(i.sent), message)
	e.putInstant(uint64(i.receipt), message)
	if i.term != 0 {
		e.putRelative(term, uint64(i.term))
	}
	switch i.kind {
	case report:
		e.putStruct(i.report)
		e.putRank(i)
	case confirm:
		e.buf = append(e.buf, i.report.Incarnation...)
	case answer:
		if e.putBool(i.refusal != nil); i.refusal != nil {
			e.putBool(i.refusal.IncumbentAge > 0)
			e.putInstant(uint64(i.refusal.Sent.Add(-i.refusal.IncumbentAge)), far)
			return
		}
		e.putStruct(i.answer)
	case reply:
		e.run = e.s.hosts[i.host.other()].db.run
		e.putStruct(i.partnerMsg)
	case asking:
		e.putStruct(i.partnerMsg)
	case commit:
		e.putCommand(i.propose.Command)
	case done:
		e.putInt(int64(i.do.Op))
		e.putBool(i.do.ID == h.op.ID)
		if e.putBool(i.end != nil); i.end != nil {
			e.putBool(i.end.Everything)
			e.putBool(i.end.Err != "")
		}
	case exit:
	}
}

// putRank encodes a heartbeat's order among its host's heartbeats that are in flight or were received last.
func (e *encoder) putRank(i *item) {
	older := 0
	for _, list := range [][]*item{e.s.queue, e.s.late} {
		for _, o := range list {
			if o.kind == report && o.host == i.host && o.report.Sequence < i.report.Sequence {
				older++
			}
		}
	}
	e.putInt(int64(older))
	heard := false
	if l := e.s.leader; l != nil {
		r, _, ok := l.watch.SeenOf(*e.s.record, hostID(i.host), 0)
		heard = ok && r.Start == i.report.Start && r.Sequence >= i.report.Sequence
	}
	e.putBool(heard)
}

// putCommand encodes a command's kind, revision and term. The rest follows from the state in which it was decided.
func (e *encoder) putCommand(c pair.Command) {
	e.putRelative(revision, uint64(c.Revision))
	e.putRelative(term, uint64(c.Term))
	e.buf = append(e.buf, reflect.TypeOf(c.Body).Name()...)
	switch body := c.Body.(type) {
	case pair.StepProcedure:
		e.putInt(int64(body.Step))
	case pair.StartProcedure:
		e.putInt(int64(body.Procedure.Kind))
		e.putInt(int64(body.Procedure.Step))
		e.putBool(body.Procedure.AcceptLoss)
		e.buf = append(e.buf, body.Procedure.HostOff...)
	case pair.EndProcedure:
		e.putBool(body.Done)
	case pair.SetMode:
		e.putInt(int64(body.Mode))
	case pair.SetPolicy:
		e.putInt(int64(body.Policy.Lease))
	case pair.LowerLongest:
		e.putInt(int64(body.To))
	case pair.Promote:
		e.putBool(body.Forced)
	case pair.Adopt:
		e.putRelative(epoch, uint64(body.Epoch))
		e.buf = append(e.buf, body.Primary...)
	case pair.Create, pair.Announce, pair.Begin, pair.Arm, pair.Expose, pair.Reinstate, pair.ReplaceMirror, pair.Remove,
		pair.Restore, pair.Note:
	}
}

func (e *encoder) putStruct(v any) {
	r := reflect.ValueOf(v)
	e.putFields(plans[r.Type().Elem()], r.UnsafePointer())
}

func (e *encoder) putFields(p []field, at unsafe.Pointer) {
	for k := range p {
		f := &p[k]
		v := unsafe.Add(at, f.offset)
		switch f.measure {
		case instant:
			e.putInstant(*(*uint64)(v), f.horizon)
		case text:
			s := *(*string)(v)
			e.buf = append(e.buf, byte(len(s)))
			e.buf = append(e.buf, s...)
		case unnumbered:
			for _, c := range []byte(*(*string)(v)) {
				if c < '0' || c > '9' {
					e.buf = append(e.buf, c)
				}
			}
			e.buf = append(e.buf, 0)
		case runNumber:
			e.putNumber(*(*string)(v), e.run)
		case startNumber:
			e.putNumber(*(*string)(v), e.start)
		case procedure:
			s := *(*string)(v)
			e.putBool(s == "")
			e.putBool(e.s.record.Procedure != nil && e.s.record.Procedure.ID == s)
		case pointer:
			to := *(*unsafe.Pointer)(v)
			e.putBool(to != nil)
			if to != nil {
				e.putFields(f.deep, to)
			}
		default:
			if f.size == 1 {
				e.buf = append(e.buf, *(*byte)(v))
			} else {
				e.putRelative(f.measure, *(*uint64)(v))
			}
		}
	}
}

// putNumber encodes a run or a start relative to the host's current one.
func (e *encoder) putNumber(s string, present int) {
	if s == "" {
		e.buf = append(e.buf, 255)
		return
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		panic(err)
	}
	e.buf = append(e.buf, byte(present-n))
}

// putInstant encodes an instant relative to now, clamped to its horizon.
func (e *encoder) putInstant(v uint64, h horizon) {
	back := longAgo
	switch {
	case e.keepAll || h == far:
	case h == gone:
		back = 1 // a nanosecond
	case h == oneLease:
		back = max(e.s.record.LongestLease, e.s.hosts[a].file.Longest, e.s.hosts[b].file.Longest) + step
	case h == message:
		back = oldest + step
	case h == twoLeases:
		back = 2*e.s.record.LongestLease + step
	}
	if v == 0 {
		e.putInt(0)
		return
	}
	e.putInt(int64(max(time.Duration(v)-e.s.now, -back))*2 | 1)
}

// putRelative encodes a value relative to its reference. Zero always means "never" or "none".
func (e *encoder) putRelative(m measure, v uint64) {
	if v == 0 || m == plain {
		e.putInt(int64(v))
		return
	}
	switch m {
	case instant:
		e.putInstant(v, far)
	case revision:
		e.putInt(int64(v-uint64(e.s.record.Revision))*2 | 1)
	case epoch:
		e.putInt(int64(v-uint64(e.s.record.Epoch))*2 | 1)
	case term:
		e.putInt(int64(v-uint64(e.s.term))*2 | 1)
	case few:
		e.putInt(min(int64(v), 3))
	case position:
		e.putInt(max(int64(v-e.s.written), -1)*2 | 1)
	default:
		panic("model: not a measure of numbers")
	}
}
