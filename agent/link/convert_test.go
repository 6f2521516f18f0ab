package link

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Schema fields that the agent deliberately ignores, by message and field, with the reason. The tests below fail
// if a conversion omits any other field.
var notTaken = map[string]string{
	"witness.v1.Member.engine":            "an agent knows its engine; the partner's must be the same",
	"witness.v1.Member.place":             "the witness warns of shared failure domains",
	"witness.v1.Policy.profile":           "only the durations matter",
	"witness.v1.Policy.release_timeout":   "an operation's timeout, which the leader enforces",
	"witness.v1.Policy.promote_timeout":   "an operation's timeout, which the leader enforces",
	"witness.v1.Policy.rto":               "targets affect no decision",
	"witness.v1.Policy.rpo":               "targets affect no decision",
	"witness.v1.DrillWindow.degree":       "the witness starts drills",
	"witness.v1.DrillWindow.day":          "the witness starts drills",
	"witness.v1.DrillWindow.from":         "the witness starts drills",
	"witness.v1.DrillWindow.to":           "the witness starts drills",
	"witness.v1.Procedure.id":             "for clients that wait for the operation",
	"witness.v1.Procedure.target":         "the epoch that follows names it",
	"witness.v1.Procedure.timeout":        "the leader tracks it",
	"witness.v1.Procedure.accept_loss":    "the witness evaluates it",
	"witness.v1.Procedure.host_off":       "the witness evaluates it",
	"witness.v1.Procedure.by":             "display only",
	"witness.v1.Procedure.reason":         "display only",
	"witness.v1.Procedure.started":        "display only",
	"witness.v1.Policy.spare_after":       "the witness uses spares",
	"witness.v1.Procedure.hosts_off":      "the witness evaluates it",
	"witness.v1.Policy.preferred_primary": "the witness starts failbacks",
	"witness.v1.Policy.sites":             "the witness chooses spares and warns",
	"witness.v1.Policy.failback_window":   "the witness starts failbacks",
	"witness.v1.Shared.trial":             "the witness fails back by itself",
}

// fillFields sets every field of a value to a non-zero value.
func fillFields(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() { // not the inside of an address
				fillFields(field)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillFields(v.Index(0))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if _, passedOn := reflect.TypeAssert[proto.Message](v); !passedOn {
			fillFields(v.Elem())
		}
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(1)
	case reflect.Float32:
		v.SetFloat(1)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	default:
		panic("a kind of field that this test does not know: " + v.Kind().String())
	}
}

// unsetFields lists the unset fields of a message, recursively.
func unsetFields(m protoreflect.Message) []string {
	var names []string
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch {
		case !m.Has(f):
			names = append(names, string(f.FullName()))
		case f.Message() == nil || f.Message().FullName() == "google.protobuf.Duration":
		case f.Message().FullName() == "witness.v1.ClusterReport": // passed on as it is
		case f.IsList():
			names = append(names, unsetFields(m.Get(f).List().Get(0).Message())...)
		default:
			names = append(names, unsetFields(m.Get(f).Message())...)
		}
	}
	return names
}

// TestHeartbeatIsWhole: no field of a heartbeat is forgotten on the way out.
func TestHeartbeatIsWhole(t *testing.T) {
	var h Heartbeat
	fillFields(reflect.ValueOf(&h).Elem())
	m := heartbeatRequest(h).GetHeartbeat()
	m.Same = []*witnessv1.Pulse{{Promise: 1, ServesFor: 1, Position: 1, MirrorFlushed: 1, Replayed: 1}} // no longer sent
	m.GetPairs()[0].GetEngine().GetWarnings()[0].Host = "filled in by the witness"
	m.GetPairs()[0].GetRisks().GetWarnings()[0].Host = "likewise"
	m.GetPairs()[0].GetEpochHosts()[0].Member = m.GetPairs()[0].GetMember() // sent without addresses
	if forgotten := unsetFields(m.ProtoReflect()); len(forgotten) > 0 {
		t.Errorf("not converted: %v", forgotten)
	}
}

// TestSaysAreWhole: no field of a partner message is omitted, in either direction.
func TestSaysAreWhole(t *testing.T) {
	var says lease.PartnerMessage
	fillFields(reflect.ValueOf(&says).Elem())
	m := transport.EncodePartnerPairs([]lease.PartnerMessage{says})[0]
	// only sent to the witness.
	if forgotten := unsetFields(m.ProtoReflect()); fmt.Sprint(forgotten) != "[witness.v1.Warning.host]" {
		t.Errorf("not converted: %v", forgotten)
	}
	if got := transport.EncodePartnerPairs(transport.DecodePartnerPairs([]*witnessv1.PartnerSays{m}))[0]; !proto.Equal(got, m) {
		t.Errorf("round trip: got %v, want %v", got, m)
	}
}

// onlyHere lists the report fields that only matter locally.
func onlyHere(field string) bool {
	return field == "Engine.Began" || field == "Engine.Empty" || field == "Engine.Stalled" || field == "Engine.Writable" ||
		field == "Engine.RefusesClients" || // which is in Serving
		field == "Engine.StateDiskStalled" || // which is in Promotable and Warnings
		field == "Engine.UpgradePending" ||
		field == "Engine.Flushing" ||
		field == "Engine.MirrorReceiving" || field == "Engine.MirrorBacklog" || field == "Engine.AnswersWithheld" ||
		field == "Engine.Unfenced" || field == "Engine.Waiting" ||
		field == "Engine.CanceledWaits" || field == "Engine.CanceledOffset" || // which are in Marks
		strings.HasPrefix(field, "Engine.Confirmed.") || field == "Engine.UsedTimeline" || // which are in Marks
		field == "Engine.Refused" // which is in the warning, too
}

// visitLeaves calls visit with each non-struct field of a struct, recursively.
func visitLeaves(v reflect.Value, path string, visit func(field string, v reflect.Value)) {
	for f, inner := range v.Fields() {
		name := strings.TrimPrefix(path+"."+f.Name, ".")
		if f.Anonymous {
			name = path
		}
		if inner.Kind() == reflect.Struct {
			visitLeaves(inner, name, visit)
		} else {
			visit(name, inner)
		}
	}
}

// TestNoFieldOfAReportIsForgotten: a field that is added to lease's report must be converted.
func TestNoFieldOfAReportIsForgotten(t *testing.T) {
	var p PairReport
	visitLeaves(reflect.ValueOf(&p).Elem(), "", func(field string, v reflect.Value) {
		if field == "Checkpoint.Detail" {
			p.Checkpoint.Advances = 1 // Only a running checkpoint is sent.
		}
		nothing := pairReport(p)
		fillFields(v)
		if sent := !proto.Equal(pairReport(p), nothing); sent == onlyHere(field) {
			t.Errorf("%s sent: %t", field, sent)
		}
		v.SetZero()
	})
}

// TestNoFieldOfSaysIsForgotten does the same for a round trip of a partner message.
func TestNoFieldOfSaysIsForgotten(t *testing.T) {
	var says lease.PartnerMessage
	fillFields(reflect.ValueOf(&says).Elem())
	got := transport.DecodePartnerPairs(transport.EncodePartnerPairs([]lease.PartnerMessage{says}))[0]
	visitLeaves(reflect.ValueOf(got), "", func(field string, v reflect.Value) {
		if v.IsZero() != onlyHere(field) {
			t.Errorf("%s came back: %t", field, !v.IsZero())
		}
	})
}

// TestNoFieldOfTheRecordIsForgotten: every field that hold needs from the witness is converted.
func TestNoFieldOfTheRecordIsForgotten(t *testing.T) {
	got, problems := decodeAnswer(&witnessv1.Answer{
		Term: 7, ReportInterval: wire.EncodeDuration(time.Second), Pairs: []*witnessv1.PairAnswer{goodAnswer()},
	})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	visitLeaves(reflect.ValueOf(got.Pairs[0].Message), "", func(field string, v reflect.Value) {
		known := field != "Sent" && field != "Forming" // the sender's own; and this pair is ready
		known = known && field != "Site.Withheld"      // excludes an order; see TestAsks
		if v.IsZero() == known {
			t.Errorf("%s is %v", field, v)
		}
	})
}

// goodAnswer returns a valid answer for a pair, with every field set.
func goodAnswer() *witnessv1.PairAnswer {
	return &witnessv1.PairAnswer{
		Pair: "p-1", Name: "sales", Instance: "main", Stage: witnessv1.Stage_STAGE_READY,
		Revision: 9, Epoch: 4, Primary: "db1", Mirror: "db2",
		Right: witnessv1.Right_RIGHT_LEASED, Mode: witnessv1.Mode_MODE_AUTOMATIC,
		Policy: &witnessv1.Policy{
			Profile: "default", Heartbeat: durationpb.New(500 * time.Millisecond),
			Lease: durationpb.New(3 * time.Second), Guard: durationpb.New(300 * time.Millisecond),
			MirrorTimeout:  durationpb.New(2 * time.Second),
			ReleaseTimeout: durationpb.New(time.Minute), PromoteTimeout: durationpb.New(time.Minute),
			Strict: new(true), SiteFailover: durationpb.New(30 * time.Second),
			LeaveSick: new(true), MirrorLagTimeout: durationpb.New(time.Minute), DisposableTables: new("*"),
		},
		LongestLease: durationpb.New(5 * time.Second),
		Procedure: &witnessv1.Procedure{
			Id: "x", Kind: witnessv1.ProcedureKind_PROCEDURE_KIND_FORCED,
			Step: witnessv1.ProcedureStep_PROCEDURE_STEP_RELEASE, Epoch: 4, Target: "db2",
		},
		Partner: &witnessv1.Member{
			Host: "db2", Instance: "main", LinkAddress: "db2:7412", ServiceAddress: "db2:5432",
			Engine: "postgres", SystemId: "77",
		},
		Lease: durationpb.New(3 * time.Second), Refused: "NO", Released: 3, Restart: "run", MirrorDrained: true,
		Marks: &witnessv1.DataMarks{
			Since: 1, Epoch: 4, Revision: 9, Series: 7, Branch: 2, Offset: 900, TimelineSeries: 7, Timeline: 2, TimelineClaim: 5,
		},
		PartnerIncarnation: "boot", Challenge: 5, SiteStandby: "db3", SiteArmed: true,
		Task: &witnessv1.TaskOrder{Kind: witnessv1.TaskKind_TASK_KIND_CONVERT, Procedure: "p-9", Version: 17},

		LocalDataCheck: &witnessv1.LocalDataCheck{Id: "p-9/expose", KeepsSlots: true},
		Hosts: []*witnessv1.Replica{
			{Member: &witnessv1.Member{Host: "db1"}}, {Member: &witnessv1.Member{Host: "db2"}},
			{Member: &witnessv1.Member{Host: "db3"}, Spare: true},
		},
		Shared: &witnessv1.Shared{Revision: 8, Logins: []string{"host all all all md5"}},
		Run:    &witnessv1.ProgramOrder{Campaign: "run-1", Program: "upgrade"},
	}
}

// TestPairAnswerIsTakenInWhole changes each field of an answer in turn. Each must affect the result, unless it is
// deliberately ignored.
func TestPairAnswerIsTakenInWhole(t *testing.T) {
	want, err := pairAnswer(goodAnswer(), 7)
	if err != nil || want.Mute {
		t.Fatalf("good answer: %+v, %v", want, err)
	}
	left := map[string]bool{}
	var visit func(d protoreflect.MessageDescriptor, path []protoreflect.FieldDescriptor)
	visit = func(d protoreflect.MessageDescriptor, path []protoreflect.FieldDescriptor) {
		for i := range d.Fields().Len() {
			f := d.Fields().Get(i)
			if inner := f.Message(); inner != nil && !f.IsList() && inner.ParentFile().Package() == "witness.v1" {
				visit(inner, append(path, f))
				continue
			}
			m := goodAnswer()
			at := m.ProtoReflect()
			for _, step := range path {
				at = at.Mutable(step).Message()
			}
			changeField(at, f)
			got, _ := pairAnswer(m, 7)
			same := reflect.DeepEqual(got, want)
			if _, known := notTaken[string(f.FullName())]; known {
				left[string(f.FullName())] = true
				if !same {
					t.Errorf("%s makes a difference", f.FullName())
				}
			} else if same {
				t.Errorf("%s is not converted", f.FullName())
			}
		}
	}
	visit(goodAnswer().ProtoReflect().Descriptor(), nil)
	for name := range notTaken {
		if !left[name] {
			t.Errorf("%s does not exist: take it off the list", name)
		}
	}
}

// changeField gives a field another value that is valid.
func changeField(m protoreflect.Message, f protoreflect.FieldDescriptor) {
	if f.IsList() {
		list := m.Mutable(f).List()
		list.Append(list.NewElement())
		return
	}
	switch f.Kind() {
	case protoreflect.StringKind:
		m.Set(f, protoreflect.ValueOfString(m.Get(f).String()+"2"))
	case protoreflect.BoolKind:
		m.Set(f, protoreflect.ValueOfBool(!m.Get(f).Bool()))
	case protoreflect.Uint64Kind:
		m.Set(f, protoreflect.ValueOfUint64(m.Get(f).Uint()+1))
	case protoreflect.Uint32Kind:
		m.Set(f, protoreflect.ValueOfUint32(uint32(m.Get(f).Uint())+1))
	case protoreflect.EnumKind:
		other := protoreflect.EnumNumber(1)
		if m.Get(f).Enum() == other {
			other = 2
		}
		m.Set(f, protoreflect.ValueOfEnum(other))
	case protoreflect.MessageKind: // a duration or a time: both have seconds and nanoseconds
		inner := m.Mutable(f).Message()
		nanos := inner.Descriptor().Fields().ByName("nanos")
		inner.Set(nanos, protoreflect.ValueOfInt32(int32(inner.Get(nanos).Int())+1))
	default:
		panic(fmt.Sprintf("a kind of field that this test does not know: %v", f.Kind()))
	}
}

func TestSaysThereAndBack(t *testing.T) {
	length := rapid.Custom(func(t *rapid.T) time.Duration { return time.Duration(rapid.Int64().Draw(t, "ns")) })
	engine := rapid.Custom(func(t *rapid.T) lease.Observation {
		return lease.Observation{
			Running: rapid.Bool().Draw(t, "running"), Role: lease.Role(rapid.IntRange(0, 2).Draw(t, "role")),
			SystemID: rapid.String().Draw(t, "system id"), Timeline: rapid.Uint64().Draw(t, "timeline"),
			Position:       rapid.Uint64().Draw(t, "position"),
			MirrorAttached: rapid.Bool().Draw(t, "attached"), MirrorFlushed: rapid.Uint64().Draw(t, "flushed"),
			Commits:   lease.Commits(rapid.IntRange(0, 2).Draw(t, "commits")),
			Following: rapid.Bool().Draw(t, "following"), Promotable: rapid.Bool().Draw(t, "promotable"),
			Replayed: rapid.Uint64().Draw(t, "replayed"),
			Shown: lease.Shown{
				NotPromotable: rapid.StringN(0, -1, wire.MaxText).Draw(t, "why not"),
				Step:          rapid.StringN(0, -1, wire.MaxText).Draw(t, "step"),
			},
		}
	})
	says := rapid.Custom(func(t *rapid.T) lease.PartnerMessage {
		return lease.PartnerMessage{
			Pair: rapid.String().Draw(t, "pair"), Epoch: protocol.Epoch(rapid.Uint64().Draw(t, "epoch")),
			Primary:  rapid.String().Draw(t, "primary"),
			Revision: protocol.Revision(rapid.Uint64().Draw(t, "revision")),
			Longest:  length.Draw(t, "longest"), Released: protocol.Epoch(rapid.Uint64().Draw(t, "released")),
			ReleasedEverything: rapid.Bool().Draw(t, "everything"), AskLease: rapid.Bool().Draw(t, "ask"),
			Lease: length.Draw(t, "lease"), Refused: rapid.StringN(0, -1, wire.MaxText).Draw(t, "refused"),
			ReleaseAsked: protocol.Epoch(rapid.Uint64().Draw(t, "release asked")), Engine: engine.Draw(t, "engine"),
			PausesPoolers: rapid.Bool().Draw(t, "pauses"),
			GateAddress:   rapid.StringN(0, -1, transport.MaxAddress).Draw(t, "gate"), Serving: rapid.Bool().Draw(t, "serving"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOf(says).Draw(t, "says")
		raw, err := proto.Marshal(&witnessv1.LinkRequest{Pairs: transport.EncodePartnerPairs(want)})
		if err != nil {
			t.Fatal(err)
		}
		var m witnessv1.LinkRequest
		if err := proto.Unmarshal(raw, &m); err != nil {
			t.Fatal(err)
		}
		if got := transport.DecodePartnerPairs(m.GetPairs()); len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// TestReportKeepsItsValues reads a report back field by field.
func TestReportKeepsItsValues(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := PairReport{OtherRight: rapid.Bool().Draw(t, "other"), FenceLevel: rapid.String().Draw(t, "fence")}
		p.Pair = rapid.String().Draw(t, "pair")
		p.Epoch = protocol.Epoch(rapid.Uint64().Draw(t, "epoch"))
		p.Promise = time.Duration(rapid.Int64().Draw(t, "promise"))
		p.ServesFor = time.Duration(rapid.Int64Min(-1).Draw(t, "serves for"))
		p.Request = protocol.Request(rapid.IntRange(0, 2).Draw(t, "request"))
		m := pairReport(p)
		if m.GetPair() != p.Pair || m.GetEpoch() != uint64(p.Epoch) || m.GetOtherRight() != p.OtherRight ||
			m.GetPromise().AsDuration() != p.Promise || m.GetServesFor().AsDuration() != p.ServesFor ||
			int(m.GetRequest()) != int(p.Request) || m.GetFenceLevel() != p.FenceLevel {
			t.Errorf("%+v became %v", p, m)
		}
	})
}

// TestEndlessRight: "no expiry" must not be converted to "no lease".
func TestEndlessRight(t *testing.T) {
	m := pairReport(PairReport{Report: lease.Report{Serving: true, ServesFor: -1}})
	if got := m.GetServesFor().AsDuration(); got >= 0 {
		t.Errorf("got %v, want something negative", got)
	}
}

// TestText: a database's messages may have any encoding and length.
func TestText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := string(rapid.SliceOfN(rapid.Byte(), 0, 3*wire.MaxText).Draw(t, "bytes"))
		got := wire.LimitText(s)
		if !utf8.ValidString(got) || len(got) > wire.MaxText {
			t.Errorf("%d bytes became %q", len(s), got)
		}
	})
	if got, want := wire.LimitText("x"+strings.Repeat("é", wire.MaxText)),
		"x"+strings.Repeat("é", wire.MaxText/2-1); got != want {
		t.Errorf("truncated to %d bytes, want %d whole characters", len(got), wire.MaxText/2)
	}
	latin := "connexion refus\xe9e"
	m := heartbeatRequest(Heartbeat{Pairs: []PairReport{{Report: lease.Report{
		Complaint: latin, Engine: lease.Observation{SystemID: latin, Shown: lease.Shown{NotPromotable: latin}},
	}}}})
	if _, err := proto.Marshal(m); err != nil {
		t.Errorf("a heartbeat with Latin-1 text cannot be sent: %v", err)
	}
}

func TestPace(t *testing.T) {
	var p transport.RetryBackoff
	for i := range 100 {
		d := p.NextDelay(false, false)
		longest := min(transport.MaxDelay, transport.MinDelay<<min(i+1, 20))
		if d < longest/2 || d >= longest {
			t.Errorf("failure %d: %v, want from %v to %v", i+1, d, longest/2, longest)
		}
	}
	if d := p.NextDelay(true, false); d >= 2*transport.MinDelay {
		t.Errorf("after it was up for a while: %v", d)
	}
	if d := p.NextDelay(true, true); d < transport.RefusedDelay {
		t.Errorf("after a refusal: %v", d)
	}
}
