package ledger

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"github.com/witnessd/witnessd/internal/protocol"
	logv1 "github.com/witnessd/witnessd/proto/gen/witnesslog/v1"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// allBodies has one of each body that the log can carry.
func allBodies() []pair.Body {
	return []pair.Body{
		pair.Create{}, pair.Announce{}, pair.Begin{}, pair.Arm{}, pair.Expose{}, pair.Promote{}, pair.Reinstate{},
		pair.SetMode{}, pair.SetPolicy{}, pair.LowerLongest{}, pair.StartProcedure{}, pair.StepProcedure{},
		pair.EndProcedure{}, pair.ReplaceMirror{}, pair.Remove{}, pair.Adopt{}, pair.Note{},
		pair.Share{}, pair.SettleShared{},
		pair.StartDrill{}, pair.StepDrill{}, pair.EndDrill{},
		pair.SetReplica{}, pair.RemoveReplica{}, pair.ExchangeMirror{}, pair.PromoteReplica{}, pair.ArmSite{},
		pair.DisarmSite{},
	}
}

// makeConfig limits enums to their valid values and zero.
func makeConfig() rapid.MakeConfig {
	return rapid.MakeConfig{Types: map[reflect.Type]*rapid.Generator[any]{
		reflect.TypeFor[pair.Right]():         enumGenerator[pair.Right](),
		reflect.TypeFor[pair.Mode]():          enumGenerator[pair.Mode](),
		reflect.TypeFor[pair.Stage]():         enumGenerator[pair.Stage](),
		reflect.TypeFor[pair.ProcedureKind](): enumGenerator[pair.ProcedureKind](),
		reflect.TypeFor[pair.ProcedureStep](): enumGenerator[pair.ProcedureStep](),
		reflect.TypeFor[pair.Degree]():        enumGenerator[pair.Degree](),
		reflect.TypeFor[pair.DrillStep]():     enumGenerator[pair.DrillStep](),
		reflect.TypeFor[pair.Window](): rapid.Map(rapid.Int64Min(0), func(n int64) any {
			return pair.Window{Degree: pair.DegreePlug, Day: int(n % 8), From: int(n % 1440), To: int(n % 1439)}
		}),
		// A zero target means unset: it is written and read as the default.
		reflect.TypeFor[pair.Targets](): rapid.Custom(func(t *rapid.T) any {
			some := rapid.Int64Min(1)
			return pair.Targets{RTO: time.Duration(some.Draw(t, "rto")), RPO: time.Duration(some.Draw(t, "rpo"))}
		}),
		reflect.TypeFor[[]string](): rapid.Map(rapid.SliceOfN(rapid.String(), 0, 3), func(all []string) any {
			return append([]string(nil), all...) // protobuf does not distinguish empty from nil
		}),
		reflect.TypeFor[[]pair.Setting](): rapid.Map(rapid.SliceOfN(rapid.Make[pair.Setting](), 0, 3),
			func(all []pair.Setting) any { return append([]pair.Setting(nil), all...) }),
		reflect.TypeFor[[]pair.HostID](): rapid.Map(rapid.SliceOfN(rapid.Make[pair.HostID](), 0, 3),
			func(all []pair.HostID) any { return append([]pair.HostID(nil), all...) }),
		reflect.TypeFor[*pair.Replicas](): rapid.Map(rapid.SliceOfN(rapid.Make[pair.Replica](), 0, 3),
			func(all []pair.Replica) any { return pair.NewReplicas(all) }),
	}}
}

func enumGenerator[D interface {
	~int
	String() string
}]() *rapid.Generator[any] {
	values := enumValues[D]()
	return rapid.Custom(func(t *rapid.T) any {
		return D(rapid.IntRange(0, len(values)).Draw(t, "word"))
	})
}

// enumValues lists the valid values of an enum of package pair, which are named from 1 on.
func enumValues[D interface {
	~int
	String() string
}]() []string {
	var names []string
	for v := D(1); v.String() != "unspecified"; v++ {
		names = append(names, v.String())
	}
	return names
}

func TestRoundTrip(t *testing.T) {
	t.Run("record", func(t *testing.T) {
		records := rapid.MakeCustom[pair.Record](makeConfig())
		rapid.Check(t, func(t *rapid.T) { roundTripRecord(t, records.Draw(t, "record")) })
	})
	t.Run("event", func(t *testing.T) {
		events := rapid.MakeCustom[Event](makeConfig())
		rapid.Check(t, func(t *rapid.T) { roundTripEvent(t, events.Draw(t, "event")) })
	})
	t.Run("node", func(t *testing.T) {
		nodes := rapid.Make[Node]()
		rapid.Check(t, func(t *rapid.T) { roundTripNode(t, nodes.Draw(t, "node")) })
	})
	cfg := makeConfig()
	for _, b := range []*rapid.Generator[pair.Body]{
		bodyGenerator[pair.Create](cfg), bodyGenerator[pair.Announce](cfg), bodyGenerator[pair.Arm](cfg), bodyGenerator[pair.Expose](cfg),
		bodyGenerator[pair.Promote](cfg), bodyGenerator[pair.Reinstate](cfg), bodyGenerator[pair.SetMode](cfg), bodyGenerator[pair.SetPolicy](cfg),
		bodyGenerator[pair.LowerLongest](cfg), bodyGenerator[pair.StartProcedure](cfg), bodyGenerator[pair.StepProcedure](cfg),
		bodyGenerator[pair.EndProcedure](cfg), bodyGenerator[pair.ReplaceMirror](cfg), bodyGenerator[pair.Remove](cfg), bodyGenerator[pair.Adopt](cfg),
		bodyGenerator[pair.Note](cfg), bodyGenerator[pair.Share](cfg), bodyGenerator[pair.SettleShared](cfg),
		bodyGenerator[pair.StartDrill](cfg), bodyGenerator[pair.StepDrill](cfg), bodyGenerator[pair.EndDrill](cfg),
		bodyGenerator[pair.SetReplica](cfg), bodyGenerator[pair.RemoveReplica](cfg), bodyGenerator[pair.ExchangeMirror](cfg),
		bodyGenerator[pair.PromoteReplica](cfg), bodyGenerator[pair.ArmSite](cfg), bodyGenerator[pair.DisarmSite](cfg),
	} {
		t.Run(reflect.TypeOf(b.Example()).Name(), func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				roundTripCommand(t, pair.Command{
					Pair: pair.ID(rapid.String().Draw(t, "id")), Revision: protocol.Revision(rapid.Uint64().Draw(t, "revision")),
					Term: pair.Term(rapid.Uint64().Draw(t, "term")), At: rapid.Int64().Draw(t, "at"), Body: b.Draw(t, "body"),
				})
			})
		})
	}
}

func bodyGenerator[B pair.Body](cfg rapid.MakeConfig) *rapid.Generator[pair.Body] {
	return rapid.Map(rapid.MakeCustom[B](cfg), func(b B) pair.Body { return b })
}

// reporter is what testing.T and rapid.T have in common here.
type reporter interface {
	Helper()
	Fatalf(format string, args ...any)
}

// viaBytes writes a message and reads it again.
func viaBytes[M proto.Message](t reporter, m, empty M) M {
	t.Helper()
	if err := unmarshal(marshal(nil, m), empty); err != nil {
		t.Fatalf("%v", err)
	}
	return empty
}

func wantSame(t reporter, d decoder, got, want any) {
	t.Helper()
	if d.err != nil {
		t.Fatalf("%v in %+v", d.err, want)
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
}

func roundTripRecord(t reporter, want pair.Record) {
	t.Helper()
	var d decoder
	got := d.decodeRecord(viaBytes(t, fromRecord(want), &logv1.Pair{}))
	wantSame(t, d, got, want)
}

func roundTripEvent(t reporter, want Event) {
	t.Helper()
	got, err := toEvent(viaBytes(t, fromEvent(&want), &logv1.Event{}))
	wantSame(t, decoder{err: err}, *got, want)
}

func roundTripNode(t reporter, want Node) {
	t.Helper()
	wantSame(t, decoder{}, toNode(viaBytes(t, fromNode(want), &logv1.Node{})), want)
}

func roundTripCampaign(t reporter, want campaign.Campaign) {
	t.Helper()
	var d decoder
	got := d.decodeCampaign(viaBytes(t, fromCampaign(want), &logv1.Campaign{}))
	wantSame(t, d, got, want)
}

func roundTripCommand(t reporter, want pair.Command) {
	t.Helper()
	entry, err := decodeEntry(EncodeCommand(want))
	if err != nil {
		t.Fatalf("%v", err)
	}
	var d decoder
	got := d.decodeCommand(entry.GetCommand())
	wantSame(t, d, got, want)
}

// TestEveryFieldIsConverted gives each field of the domain a value of its own. A field that the codec
// forgets comes back zero.
func TestEveryFieldIsConverted(t *testing.T) {
	roundTripRecord(t, filled[pair.Record](t))
	roundTripEvent(t, filled[Event](t))
	roundTripNode(t, filled[Node](t))
	roundTripCampaign(t, filled[campaign.Campaign](t))
	for _, b := range allBodies() {
		v := reflect.New(reflect.TypeOf(b)).Elem()
		fill(t, v, new(int))
		want := pair.Command{Pair: "id", Revision: 1, Term: 2, At: 3, Marks: marksAt(1, 2, 9)}
		want.Body, _ = reflect.TypeAssert[pair.Body](v)
		roundTripCommand(t, want)
	}
	if got := reflect.TypeFor[pair.Command]().NumField(); got != 6 {
		t.Errorf("pair.Command has %d fields, this test knows 6", got)
	}
}

func filled[T any](t *testing.T) (v T) {
	fill(t, reflect.ValueOf(&v).Elem(), new(int))
	return v
}

// fill sets every field of v to a nonzero value, distinct except for enums and bools.
func fill(t *testing.T, v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.Struct:
		for _, field := range v.Fields() {
			fill(t, field, n)
		}
	case reflect.Array:
		for i := range v.Len() {
			fill(t, v.Index(i), n)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range v.Len() {
			fill(t, v.Index(i), n)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(t, v.Elem(), n)
	case reflect.String:
		v.SetString(strings.Repeat("x", *n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int: // only enums have this kind
		v.SetInt(2)
	case reflect.Int64:
		v.SetInt(int64(*n))
	case reflect.Uint8: // a hash
		v.SetUint(uint64(*n)%255 + 1)
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*n))
	default:
		t.Fatalf("no value for a field of type %v", v.Type())
	}
}

// TestEveryProtoFieldIsConverted goes the other way: a field that the codec forgets is missing after
// decoding and encoding.
func TestEveryProtoFieldIsConverted(t *testing.T) {
	var d decoder
	pairMessage := &logv1.Pair{}
	fillProto(pairMessage.ProtoReflect())
	sameProto(t, fromRecord(d.decodeRecord(pairMessage)), pairMessage)
	event := &logv1.Event{}
	fillProto(event.ProtoReflect())
	back, err := toEvent(event)
	if err != nil {
		t.Fatal(err)
	}
	sameProto(t, fromEvent(back), event)
	node := &logv1.Node{}
	fillProto(node.ProtoReflect())
	sameProto(t, fromNode(toNode(node)), node)
	campaignMessage := &logv1.Campaign{}
	fillProto(campaignMessage.ProtoReflect())
	sameProto(t, fromCampaign(d.decodeCampaign(campaignMessage)), campaignMessage)

	choices := (&logv1.PairCommand{}).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	if choices.Len() != len(allBodies()) {
		t.Errorf("the log format has %d bodies, the codec %d", choices.Len(), len(allBodies()))
	}
	for i := range choices.Len() {
		command := &logv1.PairCommand{Pair: "id", Revision: 1, Term: 2, AtMs: 3}
		sub := command.ProtoReflect().Mutable(choices.Get(i)).Message()
		fillProto(sub)
		sameProto(t, fromCommand(d.decodeCommand(command)), command)
	}
	if d.err != nil {
		t.Error(d.err)
	}
}

func sameProto(t *testing.T, got, want proto.Message) {
	t.Helper()
	if !proto.Equal(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

func fillProto(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.IsList(): // only messages
			list := m.Mutable(f).List()
			for range 2 {
				fillProto(list.AppendMutable().Message())
			}
		case f.Message() != nil:
			fillProto(m.Mutable(f).Message())
		case f.Kind() == protoreflect.StringKind:
			m.Set(f, protoreflect.ValueOfString(string(f.FullName())))
		case f.Kind() == protoreflect.BoolKind:
			m.Set(f, protoreflect.ValueOfBool(true))
		case f.Kind() == protoreflect.EnumKind:
			m.Set(f, protoreflect.ValueOfEnum(2))
		case f.Kind() == protoreflect.BytesKind:
			m.Set(f, protoreflect.ValueOfBytes(bytes.Repeat([]byte{7}, 32)))
		case f.Kind() == protoreflect.Int64Kind:
			m.Set(f, protoreflect.ValueOfInt64(int64(i+1)))
		case f.Kind() == protoreflect.Uint32Kind:
			m.Set(f, protoreflect.ValueOfUint32(uint32(i+1)))
		default:
			m.Set(f, protoreflect.ValueOfUint64(uint64(i+1)))
		}
	}
}

// TestEveryBodyIsKnown reads the bodies from the source of package pair.
func TestEveryBodyIsKnown(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "../pair/command.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var want []string
	for _, decl := range file.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && f.Name.Name == "isBody" {
			want = append(want, f.Recv.List[0].Type.(*ast.Ident).Name)
		}
	}
	got := []string{"Restore"} // an entry of its own
	for _, b := range allBodies() {
		got = append(got, reflect.TypeOf(b).Name())
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("bodies are %v, the log knows %v", want, got)
	}
}

// TestWordsHaveTheirNumbers compares the Go and protobuf enums by name, so that an inserted or moved value cannot
// change the meaning of a log.
func TestWordsHaveTheirNumbers(t *testing.T) {
	for _, test := range []struct {
		prefix string
		words  []string
		names  map[int32]string
	}{
		{"RIGHT_", enumValues[pair.Right](), logv1.Right_name},
		{"MODE_", enumValues[pair.Mode](), logv1.Mode_name},
		{"STAGE_", enumValues[pair.Stage](), logv1.Stage_name},
		{"PROCEDURE_KIND_", enumValues[pair.ProcedureKind](), logv1.ProcedureKind_name},
		{"PROCEDURE_STEP_", enumValues[pair.ProcedureStep](), logv1.ProcedureStep_name},
		{"CAMPAIGN_KIND_", enumValues[campaign.Kind](), logv1.CampaignKind_name},
		{"CAMPAIGN_STATE_", enumValues[campaign.State](), logv1.CampaignState_name},
		{"DRILL_DEGREE_", enumValues[pair.Degree](), logv1.DrillDegree_name},
		{"DRILL_STEP_", enumValues[pair.DrillStep](), logv1.DrillStep_name},
	} {
		if len(test.names) != len(test.words)+1 {
			t.Errorf("%s: %d numbers for %d enum values", test.prefix, len(test.names), len(test.words))
		}
		for i, w := range test.words {
			want := test.prefix + strings.ToUpper(strings.ReplaceAll(w, " ", "_"))
			if got := test.names[int32(i+1)]; got != want {
				t.Errorf("number %d is %s, the Go value is %s", i+1, got, want)
			}
		}
	}
}

// TestFormatHasNoMapsAndNoScalarLists restricts the format to what eachMessage and sanitizeUTF8 can walk.
func TestFormatHasNoMapsAndNoScalarLists(t *testing.T) {
	messages := logv1.File_witnesslog_v1_log_proto.Messages()
	for i := range messages.Len() {
		fields := messages.Get(i).Fields()
		for j := range fields.Len() {
			f := fields.Get(j)
			if f.IsMap() || f.IsList() && f.Message() == nil {
				t.Errorf("%s cannot be walked", f.FullName())
			}
		}
	}
}

func TestInvalidUTF8IsReplaced(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("id", "sales")
	n.mustApply("id", pair.StartProcedure{Procedure: pair.Procedure{ID: "p", Kind: pair.KindSwitchover,
		Step: pair.StepRelease, Epoch: 1, Target: "beta", Reason: "a\xff"}})
	n.mustApply("id", pair.EndProcedure{ID: "p", Detail: "database said \xc3\x28"})
	r, _ := n.Pair("id")
	if r.Last.Detail != "database said \uFFFD(" || r.Last.Procedure.Reason != "a\uFFFD" {
		t.Errorf("got %q and %q", r.Last.Detail, r.Last.Procedure.Reason)
	}
	restoreFrom(t, n.snapshotBytes())
}

func TestWhatTheLogCannotCarryPanicsAtTheProposer(t *testing.T) {
	arm := pair.Arm{Host: "alpha"}
	wantPanic(t, func() { EncodeCommand(pair.Command{}) }, "has no number in the log format")
	wantPanic(t, func() { EncodeCommand(pair.Command{Body: &arm}) }, "*pair.Arm has no number in the log format")
	wantPanic(t, func() { EncodeCommand(pair.Command{Body: pair.Restore{Generation: 1}}) }, "use EncodeRestore")
	wantPanic(t, func() { EncodeCommand(pair.Command{Body: pair.SetMode{Mode: 99}}) }, "pair.Mode 99 has no number")
}

// TestNewerEntriesStopTheNode checks that no entry is skipped, which rolling upgrades rely on.
func TestNewerEntriesStopTheNode(t *testing.T) {
	n := newNode(t)
	n.createReadyPair("id", "sales")
	before := n.snapshotBytes()
	arm := EncodeCommand(n.command("id", pair.Arm{Host: "alpha"}))
	mode := fromCommand(n.command("id", pair.SetMode{Mode: pair.ModeManual}))
	mode.GetSetMode().Mode = 77
	nested := fromCommand(n.command("id", create("x")))
	nested.GetCreate().GetMembers()[1].ProtoReflect().SetUnknown([]byte{0xfa, 0x3f, 0x00})
	bodyless := &logv1.Entry{Body: &logv1.Entry_Command{Command: &logv1.PairCommand{Pair: "id"}}}
	three := fromCommand(n.command("id2", create("x")))
	three.GetCreate().Members = append(three.GetCreate().Members, &logv1.Member{})
	for name, data := range map[string][]byte{
		"empty":             {},
		"newer format":      append([]byte{format + 1}, arm[1:]...),
		"older format":      append([]byte{0}, arm[1:]...),
		"no protobuf":       {format, 0xff, 0xff, 0xff},
		"cut short":         arm[:len(arm)-1],
		"no body":           {format},
		"new kind of entry": {format, 0xfa, 0x3f, 0x00},
		"new field":         append(slices.Clone(arm), 0xfa, 0x3f, 0x00),
		"new nested field":  encodeEntry(&logv1.Entry{Body: &logv1.Entry_Command{Command: nested}}),
		"new body":          encodeEntry(bodyless),
		"new enum value":    encodeEntry(&logv1.Entry{Body: &logv1.Entry_Command{Command: mode}}),
		"three hosts":       encodeEntry(&logv1.Entry{Body: &logv1.Entry_Command{Command: three}}),
	} {
		t.Run(name, func(t *testing.T) {
			wantPanic(t, func() { n.Apply(100, 3, data) }, "log entry 100: ", ": upgrade this node")
		})
	}
	if got := n.snapshotBytes(); !slices.Equal(got, before) {
		t.Error("an entry that was not understood changed something")
	}
}
