package link

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/link/transport"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestAsks lists every request that an operation makes of the hosts. Unlisted steps request nothing.
func TestAsks(t *testing.T) {
	want := map[string]lease.Order{
		"SWITCHOVER RELEASE":     lease.OrderHandOver,
		"FORCED RELEASE":         lease.OrderRelease,
		"FORCED FENCE":           lease.OrderRelease,
		"FORCED WITHHOLD":        lease.OrderWithhold,
		"REMOVE UNMANAGE":        lease.OrderUnmanage,
		"EXCHANGE EXPOSE":        lease.OrderExpose,
		"FORCED_REPLICA RELEASE": lease.OrderRelease,
		"FORCED_REPLICA FENCE":   lease.OrderRelease,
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
	if got, epoch, err := decodeProcedure(nil); got != lease.OrderNone || epoch != 0 || err != nil {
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
			func(m *witnessv1.PairAnswer) { m.Primary = strings.Repeat("x", transport.MaxName+1) }, "the primary is 129 bytes",
		},
		{
			"an oversized address",
			func(m *witnessv1.PairAnswer) { m.Partner.LinkAddress = strings.Repeat("x", transport.MaxAddress+1) }, "address",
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
			want.Message = lease.WitnessResponse{Term: 7, Name: "sales", Refused: "NO"}
			if tt.want != "" {
				want.Message.Refused = RefusedNotUnderstood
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
	long.Pair = strings.Repeat("x", transport.MaxName+1)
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
			if !p.Mute && (p.Message.Lease < 0 || p.Message.Lease > p.Message.Longest || p.Message.Timing.Guard <= 0) {
				t.Errorf("pair %d is not mute: %+v", i, p)
			}
		}
		_ = problems
		r := &witnessv1.LinkRequest{}
		randomizeFields(t, r.ProtoReflect(), 3)
		says := transport.DecodePartnerPairs(r.GetPairs())
		if transport.CheckPairs(r.GetPairs()) == nil {
			for _, s := range says {
				if s.Lease < 0 || s.Longest < 0 || s.Pair == "" {
					t.Errorf("passed: %+v", s)
				}
			}
		}
		_ = transport.EncodePartnerPairs(says)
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
	case protoreflect.FloatKind:
		return protoreflect.ValueOfFloat32(rapid.Float32().Draw(t, "float"))
	case protoreflect.EnumKind:
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(rapid.Int32Range(-1, 7).Draw(t, "enum")))
	default:
		panic(fmt.Sprintf("a kind of field that this test does not know: %v", f.Kind()))
	}
}
