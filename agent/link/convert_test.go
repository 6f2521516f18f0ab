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

	"github.com/witnessd/witnessd/agent/hold"
	"github.com/witnessd/witnessd/agent/link/internal/wire"
	"github.com/witnessd/witnessd/internal/pulse"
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
			fillFields(field)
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
	case reflect.Uint32, reflect.Uint64:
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
	h.Pairs[0].Calm = false
	m := heartbeatRequest(h).GetHeartbeat()
	m.Same = []*witnessv1.Pulse{pulse.Extract(m.GetPairs()[0])} // only agents of an earlier release send it
	m.GetPairs()[0].GetEngine().GetWarnings()[0].Host = "filled in by the witness"
	m.GetPairs()[0].GetEpochHosts()[0].Member = m.GetPairs()[0].GetMember() // sent without addresses
	if forgotten := unsetFields(m.ProtoReflect()); len(forgotten) > 0 {
		t.Errorf("not converted: %v", forgotten)
	}
}

// TestSaysAreWhole: no field of a partner message is omitted, in either direction.
func TestSaysAreWhole(t *testing.T) {
	var says hold.PartnerMessage
	fillFields(reflect.ValueOf(&says).Elem())
	m := wire.EncodePartnerPairs([]hold.PartnerMessage{says})[0]
	// only sent to the witness.
	if forgotten := unsetFields(m.ProtoReflect()); fmt.Sprint(forgotten) != "[witness.v1.Warning.host]" {
		t.Errorf("not converted: %v", forgotten)
	}
	if got := wire.EncodePartnerPairs(wire.DecodePartnerPairs([]*witnessv1.PartnerSays{m}))[0]; !proto.Equal(got, m) {
		t.Errorf("round trip: got %v, want %v", got, m)
	}
}

// onlyHere lists the report fields that only matter locally.
func onlyHere(field string) bool {
	return field == "Engine.Began" || field == "Engine.Empty" || field == "Engine.Stalled" || field == "Engine.Writable" ||
		field == "Engine.RefusesClients" || // which is in Serving
		field == "Engine.StateDiskStalled" || // which is in Promotable and Warnings
		field == "Engine.UpgradePending" ||
		strings.HasPrefix(field, "Engine.Confirmed.") || field == "Engine.UsedTimeline" || // which are in Marks
		field == "Calm" || field == "Engine.Refused" // which is in the warning, too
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

// TestNoFieldOfAReportIsForgotten: a field that is added to hold's report must be converted.
func TestNoFieldOfAReportIsForgotten(t *testing.T) {
	var p PairReport
	nothing := pairReport(p)
	visitLeaves(reflect.ValueOf(&p).Elem(), "", func(field string, v reflect.Value) {
		fillFields(v)
		if sent := !proto.Equal(pairReport(p), nothing); sent == onlyHere(field) {
			t.Errorf("%s sent: %t", field, sent)
		}
		v.SetZero()
	})
}

// TestNoFieldOfSaysIsForgotten does the same for a round trip of a partner message.
func TestNoFieldOfSaysIsForgotten(t *testing.T) {
	var says hold.PartnerMessage
	fillFields(reflect.ValueOf(&says).Elem())
	got := wire.DecodePartnerPairs(wire.EncodePartnerPairs([]hold.PartnerMessage{says}))[0]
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
	visitLeaves(reflect.ValueOf(got.Pairs[0].Says), "", func(field string, v reflect.Value) {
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
	engine := rapid.Custom(func(t *rapid.T) hold.Observation {
		return hold.Observation{
			Running: rapid.Bool().Draw(t, "running"), Role: hold.Role(rapid.IntRange(0, 2).Draw(t, "role")),
			SystemID: rapid.String().Draw(t, "system id"), Timeline: rapid.Uint64().Draw(t, "timeline"),
			Position:       rapid.Uint64().Draw(t, "position"),
			MirrorAttached: rapid.Bool().Draw(t, "attached"), MirrorFlushed: rapid.Uint64().Draw(t, "flushed"),
			Commits:   hold.Commits(rapid.IntRange(0, 2).Draw(t, "commits")),
			Following: rapid.Bool().Draw(t, "following"), Promotable: rapid.Bool().Draw(t, "promotable"),
			Replayed: rapid.Uint64().Draw(t, "replayed"),
			Shown: hold.Shown{
				NotPromotable: rapid.StringN(0, -1, wire.MaxText).Draw(t, "why not"),
				Step:          rapid.StringN(0, -1, wire.MaxText).Draw(t, "step"),
			},
		}
	})
	says := rapid.Custom(func(t *rapid.T) hold.PartnerMessage {
		return hold.PartnerMessage{
			Pair: rapid.String().Draw(t, "pair"), Epoch: hold.Epoch(rapid.Uint64().Draw(t, "epoch")),
			Primary:  rapid.String().Draw(t, "primary"),
			Revision: hold.Revision(rapid.Uint64().Draw(t, "revision")),
			Longest:  length.Draw(t, "longest"), Released: hold.Epoch(rapid.Uint64().Draw(t, "released")),
			ReleasedEverything: rapid.Bool().Draw(t, "everything"), AskLease: rapid.Bool().Draw(t, "ask"),
			Lease: length.Draw(t, "lease"), Refused: rapid.StringN(0, -1, wire.MaxText).Draw(t, "refused"),
			ReleaseAsked: hold.Epoch(rapid.Uint64().Draw(t, "release asked")), Engine: engine.Draw(t, "engine"),
			PausesPoolers: rapid.Bool().Draw(t, "pauses"),
			GateAddress:   rapid.StringN(0, -1, wire.MaxAddress).Draw(t, "gate"), Serving: rapid.Bool().Draw(t, "serving"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOf(says).Draw(t, "says")
		raw, err := proto.Marshal(&witnessv1.LinkRequest{Pairs: wire.EncodePartnerPairs(want)})
		if err != nil {
			t.Fatal(err)
		}
		var m witnessv1.LinkRequest
		if err := proto.Unmarshal(raw, &m); err != nil {
			t.Fatal(err)
		}
		if got := wire.DecodePartnerPairs(m.GetPairs()); len(got)+len(want) > 0 && !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// TestReportKeepsItsValues reads a report back field by field.
func TestReportKeepsItsValues(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := PairReport{OtherRight: rapid.Bool().Draw(t, "other"), FenceLevel: rapid.String().Draw(t, "fence")}
		p.Pair = rapid.String().Draw(t, "pair")
		p.Epoch = hold.Epoch(rapid.Uint64().Draw(t, "epoch"))
		p.Promise = time.Duration(rapid.Int64().Draw(t, "promise"))
		p.ServesFor = time.Duration(rapid.Int64Min(-1).Draw(t, "serves for"))
		p.Request = hold.Request(rapid.IntRange(0, 2).Draw(t, "request"))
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
	m := pairReport(PairReport{Report: hold.Report{Serving: true, ServesFor: -1}})
	if got := m.GetServesFor().AsDuration(); got >= 0 {
		t.Errorf("got %v, want something negative", got)
	}
}

// TestAsks lists every request that an operation makes of the hosts. Unlisted steps request nothing.
func TestAsks(t *testing.T) {
	want := map[string]hold.Order{
		"SWITCHOVER RELEASE":     hold.OrderHandOver,
		"FORCED RELEASE":         hold.OrderRelease,
		"FORCED FENCE":           hold.OrderRelease,
		"FORCED WITHHOLD":        hold.OrderWithhold,
		"REMOVE UNMANAGE":        hold.OrderUnmanage,
		"EXCHANGE EXPOSE":        hold.OrderExpose,
		"FORCED_REPLICA RELEASE": hold.OrderRelease,
		"FORCED_REPLICA FENCE":   hold.OrderRelease,
	}
	for kind := range witnessv1.ProcedureKind_name {
		for step := range witnessv1.ProcedureStep_name {
			k, s := witnessv1.ProcedureKind(kind), witnessv1.ProcedureStep(step)
			got, epoch, err := decodeProcedure(&witnessv1.Procedure{Kind: k, Step: s, Epoch: 6})
			// Reclones and upgrades reach agents only as tasks.
			unsent := k >= witnessv1.ProcedureKind_PROCEDURE_KIND_RECLONE || s >= witnessv1.ProcedureStep_PROCEDURE_STEP_CHECK
			if wrong := kind == 0 || step == 0 || unsent; wrong != (err != nil) {
				t.Errorf("%v %v: error %v", k, s, err)
			}
			name := strings.TrimPrefix(k.String(), "PROCEDURE_KIND_") + " " +
				strings.TrimPrefix(s.String(), "PROCEDURE_STEP_")
			site := decodeSiteOrder(&witnessv1.PairAnswer{Procedure: &witnessv1.Procedure{Kind: k, Step: s}})
			if site.Withheld != (name == "SITE_FAILOVER WITHHOLD") {
				t.Errorf("%s withholds site leases: %t", name, site.Withheld)
			}
			if got != want[name] || epoch != 6 {
				t.Errorf("%s asks %v of epoch %d, want %v of 6", name, got, epoch, want[name])
			}
		}
	}
	if got, epoch, err := decodeProcedure(nil); got != hold.OrderNone || epoch != 0 || err != nil {
		t.Errorf("no procedure: %v, %d, %v", got, epoch, err)
	}
}

// TestMute: a pair that was not fully understood is mute, and the error names the cause.
func TestMute(t *testing.T) {
	tests := []struct {
		name   string
		change func(m *witnessv1.PairAnswer)
		want   string // of the error; "" for none
	}{
		{"flag set by the witness", func(m *witnessv1.PairAnswer) { m.Mute = true }, ""},
		{"mute, and the rest is nonsense", func(m *witnessv1.PairAnswer) { m.Mute, m.Stage = true, 50 }, ""},
		{"restored", func(m *witnessv1.PairAnswer) { m.Stage = witnessv1.Stage_STAGE_RESTORED }, ""},
		{"removed", func(m *witnessv1.PairAnswer) { m.Stage = witnessv1.Stage_STAGE_REMOVED }, ""},
		{"no stage", func(m *witnessv1.PairAnswer) { m.Stage = 0 }, "stage STAGE_UNSPECIFIED"},
		{"new stage", func(m *witnessv1.PairAnswer) { m.Stage = 50 }, "stage 50"},
		{"no right", func(m *witnessv1.PairAnswer) { m.Right = 0 }, "right RIGHT_UNSPECIFIED"},
		{"new right", func(m *witnessv1.PairAnswer) { m.Right = 50 }, "right 50"},
		{"no mode", func(m *witnessv1.PairAnswer) { m.Mode = 0 }, "mode MODE_UNSPECIFIED"},
		{"new mode", func(m *witnessv1.PairAnswer) { m.Mode = 50 }, "mode 50"},
		{"new kind", func(m *witnessv1.PairAnswer) { m.Procedure.Kind = 50 }, "procedure kind 50"},
		{"new step", func(m *witnessv1.PairAnswer) { m.Procedure.Step = 50 }, "procedure step 50"},
		{"forming with an epoch", func(m *witnessv1.PairAnswer) { m.Stage = 1 }, "epoch 4 while forming is true"},
		{"ready without an epoch", func(m *witnessv1.PairAnswer) { m.Epoch = 0 }, "epoch 0 while forming is false"},
		{"no primary", func(m *witnessv1.PairAnswer) { m.Primary = "" }, "epoch 4 has no primary"},
		{"a host without a name", func(m *witnessv1.PairAnswer) { m.Hosts[2].Member = nil }, "name is empty"},
		{"a host twice", func(m *witnessv1.PairAnswer) { m.Hosts[2] = m.Hosts[1] }, "db2 is listed twice"},
		{"hosts without the primary", func(m *witnessv1.PairAnswer) { m.Hosts = m.Hosts[1:] }, "lacks the primary"},
		{"too many hosts", func(m *witnessv1.PairAnswer) { m.Hosts = make([]*witnessv1.Replica, 65) }, "65 hosts"},
		{"a negative delay", func(m *witnessv1.PairAnswer) { m.Hosts[2].Delay = durationpb.New(-1) }, "delay is -1ns"},
		{"unknown task", func(m *witnessv1.PairAnswer) { m.Task.Kind = 50 }, "task"},
		{"site-armed without a standby", func(m *witnessv1.PairAnswer) { m.SiteStandby = "" }, "site-armed without"},
		{"no policy", func(m *witnessv1.PairAnswer) { m.Policy, m.SiteArmed = nil, false }, "policy with heartbeat 0s"},
		{"no guard", func(m *witnessv1.PairAnswer) { m.Policy.Guard = nil }, "guard 0s"},
		{
			"a guard as long as the lease",
			func(m *witnessv1.PairAnswer) { m.Policy.Guard = m.Policy.Lease }, "lease 3s, guard 3s",
		},
		{"no longest lease", func(m *witnessv1.PairAnswer) { m.LongestLease = nil }, "the longest is 0s"},
		{
			"a lease beyond the longest",
			func(m *witnessv1.PairAnswer) { m.Lease = durationpb.New(6 * time.Second) }, "lease of 6s, the longest is 5s",
		},
		{
			"a negative lease",
			func(m *witnessv1.PairAnswer) { m.Lease = durationpb.New(-1) }, "lease is -1ns",
		},
		{
			"an overflowing lease",
			func(m *witnessv1.PairAnswer) { m.Lease = &durationpb.Duration{Seconds: 1 << 62} }, "lease is 2562047h",
		},
		{
			"an oversized primary name",
			func(m *witnessv1.PairAnswer) { m.Primary = strings.Repeat("x", wire.MaxName+1) }, "the primary is 129 bytes",
		},
		{
			"an oversized address",
			func(m *witnessv1.PairAnswer) { m.Partner.LinkAddress = strings.Repeat("x", wire.MaxAddress+1) }, "address",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := goodAnswer()
			tt.change(m)
			got, err := pairAnswer(m, 7)
			if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
				t.Errorf("error %v, want %q", err, tt.want)
			}
			want := PairAnswer{Pair: "p-1", Name: "sales", Instance: "main", Mute: true}
			want.Says = hold.WitnessResponse{Term: 7, Name: "sales", Refused: "NO"}
			if tt.want != "" {
				want.Says.Refused = RefusedNotUnderstood
			}
			if got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
}

// TestAnswerWithoutNames: entries without a valid name are dropped, and the rest of the answer is kept.
func TestAnswerWithoutNames(t *testing.T) {
	long := goodAnswer()
	long.Pair = strings.Repeat("x", wire.MaxName+1)
	m := &witnessv1.Answer{
		Sequence: 1, Term: 2, Pairs: []*witnessv1.PairAnswer{nil, long, goodAnswer()},
		Removed: []string{"", "p-9", long.Pair},
	}
	got, problems := decodeAnswer(m)
	if len(got.Pairs) != 1 || got.Pairs[0].Pair != "p-1" || !reflect.DeepEqual(got.Removed, []string{"p-9"}) {
		t.Errorf("got %+v", got)
	}
	if len(problems) != 4 {
		t.Errorf("got %v, want four problems", problems)
	}
}

// TestTotal feeds the conversions with any message that the wire can carry.
func TestTotal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := &witnessv1.Answer{}
		randomizeFields(t, m.ProtoReflect(), 3)
		answer, problems := decodeAnswer(m)
		for i, p := range answer.Pairs {
			if !p.Mute && (p.Says.Lease < 0 || p.Says.Lease > p.Says.Longest || p.Says.Timing.Guard <= 0) {
				t.Errorf("pair %d is not mute: %+v", i, p)
			}
		}
		_ = problems
		r := &witnessv1.LinkRequest{}
		randomizeFields(t, r.ProtoReflect(), 3)
		says := wire.DecodePartnerPairs(r.GetPairs())
		if wire.CheckPairs(r.GetPairs()) == nil {
			for _, s := range says {
				if s.Lease < 0 || s.Longest < 0 || s.Pair == "" {
					t.Errorf("passed: %+v", s)
				}
			}
		}
		_ = wire.EncodePartnerPairs(says)
	})
}

// randomizeFields sets some fields of a message to random values.
func randomizeFields(t *rapid.T, m protoreflect.Message, depth int) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if !rapid.Bool().Draw(t, "set") || depth == 0 && f.Message() != nil {
			continue
		}
		switch {
		case f.IsList() && f.Message() != nil:
			l := m.Mutable(f).List()
			randomizeFields(t, l.AppendMutable().Message(), depth-1)
		case f.IsList():
			m.Mutable(f).List().Append(randomScalar(t, f))
		case f.Message() != nil:
			randomizeFields(t, m.Mutable(f).Message(), depth-1)
		default:
			m.Set(f, randomScalar(t, f))
		}
	}
}

func randomScalar(t *rapid.T, f protoreflect.FieldDescriptor) protoreflect.Value {
	switch f.Kind() {
	case protoreflect.StringKind:
		return protoreflect.ValueOfString(rapid.String().Draw(t, "string"))
	case protoreflect.BoolKind:
		return protoreflect.ValueOfBool(rapid.Bool().Draw(t, "bool"))
	case protoreflect.Uint32Kind:
		return protoreflect.ValueOfUint32(rapid.Uint32().Draw(t, "number"))
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOfUint64(rapid.Uint64().Draw(t, "uint64"))
	case protoreflect.Int64Kind:
		return protoreflect.ValueOfInt64(rapid.Int64().Draw(t, "int64"))
	case protoreflect.Int32Kind:
		return protoreflect.ValueOfInt32(rapid.Int32().Draw(t, "int32"))
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(rapid.Int32Range(-1, 7).Draw(t, "enum")))
	default:
		panic(fmt.Sprintf("a kind of field that this test does not know: %v", f.Kind()))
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
	m := heartbeatRequest(Heartbeat{Pairs: []PairReport{{Report: hold.Report{
		Complaint: latin, Engine: hold.Observation{SystemID: latin, Shown: hold.Shown{NotPromotable: latin}},
	}}}})
	if _, err := proto.Marshal(m); err != nil {
		t.Errorf("a heartbeat with Latin-1 text cannot be sent: %v", err)
	}
}

func TestPace(t *testing.T) {
	var p wire.RetryBackoff
	for i := range 100 {
		d := p.NextDelay(false, false)
		longest := min(wire.MaxDelay, wire.MinDelay<<min(i+1, 20))
		if d < longest/2 || d >= longest {
			t.Errorf("failure %d: %v, want from %v to %v", i+1, d, longest/2, longest)
		}
	}
	if d := p.NextDelay(true, false); d >= 2*wire.MinDelay {
		t.Errorf("after it was up for a while: %v", d)
	}
	if d := p.NextDelay(true, true); d < wire.RefusedDelay {
		t.Errorf("after a refusal: %v", d)
	}
}
