package main

import (
	"reflect"
	"time"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/protocol"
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

// firstCheckTimeout is as in package pair.
const firstCheckTimeout = 5 * time.Second

// horizon is how far in the past an instant still matters.
type horizon uint8

const (
	far      horizon = iota // longAgo
	gone                    // the code only checks whether the instant has passed
	oneLease                // one longest lease
	message                 // as long as a message can be in flight
	twoLeases
	leaderWait  // oneLease, or two while a break glass may await adoption
	arrivalWait // as long as an adoption waits for an agent that has just started
)

// Names of exported types in the tables below. TestFieldsExist checks every entry against the types.
var (
	lastReportType     = reflect.TypeFor[pair.LastReport]().Name()
	responseType       = reflect.TypeFor[lease.WitnessResponse]().Name()
	observationType    = reflect.TypeFor[lease.Observation]().Name()
	partnerMessageType = reflect.TypeFor[lease.PartnerMessage]().Name()
)

// horizons maps "Type.field" to its horizon. The default is far.
var horizons = map[string]horizon{
	"Watch.LeaseUntil": gone, "Watch.Since": leaderWait, "Watch.ReleasedAt": twoLeases, "Watch.agreedSince": oneLease,
	lastReportType + ".At": twoLeases, "peerState.namedAt": oneLease, "claim.blocked": gone,
	"peerState.aliveAt": oneLease, "arrival.since": arrivalWait,
	"epochState.witnessLease": gone, "epochState.partnerLease": gone, "State.promise": gone, "epochState.retryAt": gone,
	"syncProof.notUntil": gone, "Mark.Until": gone, "Renew.Until": gone,
	"peerState.seen": oneLease, "epochState.orderAt": oneLease, "State.mirrorAdvancedAt": oneLease,
	"mirrorLag.since": oneLease, "mirrorLag.goalAt": oneLease, "sickDisk.until": gone,
	"State.formerPromise": gone, "siteState.promise": gone, "siteState.lease": gone, "Watch.mirrorFollowed": oneLease,
	"State.Started":    oneLease,
	"State.followSeen": message, "State.termSent": message, "runState.gateClosedAt": message, "syncProof.since": message,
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
	slice
	omitted
)

type field struct {
	offset  uintptr
	size    uintptr
	measure measure
	horizon horizon
	deep    []field // of a pointer, or of the elements of a slice, whose size is that of one element
}

// ignoredFields lists, as "Type.field", the fields that affect no decision and the counters that are encoded
// separately.
var ignoredFields = map[string]bool{
	"Record.Name": true, "Record.Pause": true, "Record.Last": true, "Record.Changed": true, "Record.EpochChanged": true,
	"Policy.Profile": true, "Procedure.By": true, "Procedure.Reason": true, "Procedure.Started": true,
	"Procedure.Limits":    true, // affects only other pairs, and the model has one
	"Report.RequestCause": true, "Report.Sequence": true, "HostState.FenceLevel": true,
	"Report.Pair": true, "Report.ServesFor": true, "HostState.Delays": true, "HostState.GateAddress": true,
	"HostState.GateSessions": true, "HostState.SessionsCut": true,
	"epochState.requestWhy": true, "State.opID": true, "File.Name": true, responseType + ".Name": true,
	observationType + ".Shown": true, "Report.Shown": true,
	"Engine.ServeIn": true, "Engine.NotPromotable": true,
	"Record.Cost": true, "Policy.Targets": true, "Watch.served": true, "Watch.risks": true, // cost accounting
	"Report.HungFor": true, "Watch.hungFor": true, // likewise
	"Report.Address": true, "Watch.duplicates": true, "replicaWatch.duplicate": true,
	"Watch.refusedAt": true, "replicaWatch.refusedAt": true, // only predictions read these
	"Engine.MirrorDetached":          true, // likewise
	lastReportType + ".replicatedAt": true, // for display
	lastReportType + ".heldFrom":     true, // for estimates
	"Report.Urgent":                  true, // no host announces a long interval here
	// Only the condition reads these.
	"Watch.epochSince": true, "Policy.Sites": true,
	observationType + ".Waiting": true, // no wait is canceled here
	// No check fails here.
	"Engine.NotReady": true, "Engine.SwitchoverBlocked": true, "Engine.RestartBlocked": true, "Engine.Critical": true,
	"Engine.RejoinBlocked": true, "Engine.Durability": true, lastReportType + ".durability": true,
	"Engine.ReconnectBlocked": true,
	// No lag is measured, no rejoin examined and no server restarted on request here.
	"Engine.Lacks": true, "Engine.LacksMore": true, "HostState.Examination": true, "Engine.Run": true,
	"Record.Shared": true, "Record.Former": true, "Report.Shared": true, // shared configuration
	partnerMessageType + ".Addresses": true, "Procedure.Campaign": true,
	"Pending.next": true, // any request can arrive in any state, so also after a preemption
	// No disk hangs or fills up here.
	partnerMessageType + ".WitnessUnreachable": true, "peerState.lacksWitness": true,
	// No pair is drilled here.
	"Record.Drill": true, "Record.Drilled": true, "Record.DrillDone": true, "Policy.Drills": true, "Report.Drill": true,
	"Watch.drill": true,
	// No pair is upgraded, recloned or failed back here.
	"Procedure.Upgrade": true, "Record.Upgraded": true, "Report.Task": true, "epochState.task": true,
	"witnessTrigger.task": true, responseType + ".Task": true, "Policy.Preference": true,
	"dataState.awaitedAt": true,                        // an observation takes no time here
	"State.opBegan":       true, "State.backoff": true, // the length of a backoff; only its existence matters
}

// plans holds the field plan of each type in a state, in memory order.
var plans = makePlans()

func makePlans() map[reflect.Type][]field {
	all := map[reflect.Type][]field{}
	for _, v := range []any{pair.Record{}, pair.Watch{}, pair.Report{}, lease.State{}, lease.File{}, lease.Mark{},
		lease.PartnerMessage{}, lease.WitnessResponse{}} {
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
	case reflect.Slice:
		return append(p, field{offset: at, size: t.Elem().Size(), measure: slice, deep: appendPlan(nil, t.Elem(), 0, "", "")})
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
	case reflect.TypeFor[lease.Instant](), reflect.TypeFor[pair.Instant]():
		return instant
	case reflect.TypeFor[protocol.Revision]():
		return revision
	case reflect.TypeFor[protocol.Epoch]():
		return epoch
	case reflect.TypeFor[pair.Term]():
		return term
	}
	switch name {
	case "TermHeard", "Term", "term":
		return term
	case "Epoch", "Since": // of marks
		return epoch
	case "Revision":
		return revision
	case "Challenge", "challenge":
		return instant
	case "Position", "MirrorFlushed", "baseline", "goal", "position", "PrimaryPosition", "primaryPosition":
		return position
	case "keepsUp", "failures":
		return few
	case "complaint", "Complaint":
		return unnumbered
	case "Run", "run", "prepared":
		if t.Kind() == reflect.String { // State.run is a group of fields
			return runNumber
		}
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
