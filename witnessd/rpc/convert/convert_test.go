package convert

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/witnessd/witnessd/internal/protocol"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/leader"
	"github.com/witnessd/witnessd/witnessd/ledger"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// fillValue gives every field of a value something other than zero.
func fillValue(v reflect.Value, r *rand.Rand) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillValue(v.Elem(), r)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				fillValue(v.Field(i), r)
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			fillValue(v.Index(i), r)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range v.Len() {
			fillValue(v.Index(i), r)
		}
	case reflect.String:
		v.SetString(string(rune('a'+r.IntN(26))) + "-word")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int:
		v.SetInt(2) // an enum's; each has at least two values
	case reflect.Int64:
		v.SetInt(1 + r.Int64N(1e12)*1e6) // a duration, an instant, or milliseconds
	case reflect.Uint8, reflect.Uint32: // a hash; a corosync node id
		v.SetUint(1 + r.Uint64N(255))
	case reflect.Uint64:
		v.SetUint(1 + r.Uint64N(1e15))
	case reflect.Interface, reflect.Map: // the original report message; the agents of replicas
	default:
		panic("no value for " + v.Type().String())
	}
}

func newFilled[T any](r *rand.Rand) T {
	var v T
	fillValue(reflect.ValueOf(&v).Elem(), r)
	return v
}

// unsetFields names the fields of a message, and below, that are not set.
func unsetFields(m protoreflect.Message, except ...string) []string {
	var names []string
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		name := string(m.Descriptor().Name()) + "." + string(f.Name())
		skip := false
		for _, e := range except {
			skip = skip || e == name
		}
		switch {
		case skip:
		case !m.Has(f):
			names = append(names, name)
		case f.Message() != nil && strings.HasPrefix(string(f.Message().FullName()), "google."):
		case f.IsList() && f.Message() != nil:
			for j := range m.Get(f).List().Len() {
				names = append(names, unsetFields(m.Get(f).List().Get(j).Message(), except...)...)
			}
		case f.Message() != nil:
			names = append(names, unsetFields(m.Get(f).Message(), except...)...)
		}
	}
	return names
}

// TestEveryFieldIsConverted fails when a field is added to a message and to no conversion.
func TestEveryFieldIsConverted(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	live := newFilled[leader.PairSnapshot](r)
	live.Record.ID, live.Record.Stage, live.Record.Right = "a-word", pair.StageReady, pair.RightSole
	live.Record.Primary, live.Record.Mirror = live.Record.Members[0].Host, live.Record.Members[1].Host
	live.Record.Members[0].Place, live.Record.Members[1].Place = "rack=4", "rack=4"
	live.Now = live.Watch.LeaseUntil - 5
	for i := range live.Watch.Seen {
		live.Watch.Seen[i].At, live.Watch.Seen[i].Report.Shown = live.Now-1, fullReport(t)
	}
	answer := newFilled[leader.Answer](r)
	for i := range answer.Pairs {
		answer.Pairs[i].Mute = false
		answer.Pairs[i].Record.Members[0].Host = "here"
		answer.Pairs[i].Record.Drill.Writer = "here"
	}
	answer.Cluster.PartnerReport = &witnessv1.ClusterReport{JoinRequest: "join"}
	if m := FromAnswer("here", answer).GetCluster().GetPartnerReport(); m.GetJoinRequest() != "join" {
		t.Errorf("the partner's report is sent as %v", m)
	}
	restart := answer
	restart.Pairs = slices.Clone(answer.Pairs[:1])
	restart.Pairs[0].Record = new(*answer.Pairs[0].Record)
	restart.Pairs[0].Record.Procedure = &pair.Procedure{Kind: pair.KindRestart, Step: pair.StepRestart, Target: "here", Run: "7"}
	// An older agent discards an answer with an unknown procedure.
	if m := FromAnswer("here", restart).GetPairs()[0]; m.GetProcedure() != nil || m.GetRestart() != "7" {
		t.Errorf("a restart is sent as %v, %q", m.GetProcedure(), m.GetRestart())
	}
	restart.Pairs[0].Record.Procedure = &pair.Procedure{Kind: pair.KindReclone, Step: pair.StepClone}
	if m := FromAnswer("here", restart).GetPairs()[0]; m.GetProcedure() != nil || m.GetTask() == nil {
		t.Errorf("a reclone is sent as %v, %v", m.GetProcedure(), m.GetTask())
	}
	verdict := newFilled[pair.Verdict](r)
	asOf := &witnessv1.AsOf{
		Node: "n", Leader: "l", Term: 1, Index: 1, Stale: true, Age: durationpb.New(1), At: timestamppb.New(time.Unix(1, 0)),
	}
	for name, m := range map[string]struct {
		message proto.Message
		except  []string
	}{
		// Labels and drains come from the ledger, not the record. A blocked pair is not ready. Reports omit fields
		// that the host state has. Only hosts that have never reported have arrivals. Short messages and the old
		// load controls are gone. A waiver needs a restore; see TestBackupAndRestore in package witnessd.
		"pair": {FromLive(live, asOf), []string{"Pair.failover_ready", "Precondition.ok", "Precondition.primary_loss",
			"PairReport.hooks", "Pair.labels", "Pair.drained", "HostState.arrival", "Hello.reads_same",
			"HostState.duplicate", "HostState.epoch_file_waived", "Pair.scheduled",
			"Prediction.host", "Prediction.outage", "Pair.condition", "Pair.advice",
			"PairReport.risks",          // shown among the warnings
			"PairReport.settings_check", // only for the caller of the dry run
			// These need reports from replicas; see TestReplicaState and the tests of package witnessd.
			"Pair.replicas", "Pair.copies", "Pair.site_failover_ready", "Pair.next_spare", "Pair.spare_in"}},
		"answer": {FromAnswer("here", answer), []string{"PairAnswer.mute", "PairAnswer.restart", "Answer.same",
			"Answer.slower", "Answer.rest",
			"DrillOrder.silence", "Policy.sites", "Replica.delay", "ClusterAnswer.partner_report"}},
		"condition": {fromCondition(newFilled[pair.Condition](r)), []string{ // only agents' warnings have these
			"Warning.command_host", "Warning.not_ready", "Warning.blocks_switchover", "Warning.blocks_restart"}},
		"advice":  {fromAdviceStep(newFilled[protocol.AdviceStep](r)), nil},
		"replica": {fromReplica(newFilled[pair.Replica](r)), nil},
		"copy":    {fromCopy(newFilled[pair.Copy](r)), nil},
		"verdict": {FromVerdict(verdict), nil},
		"event":   {FromEvent(newFilled[ledger.Event](r)), nil},
		"hello":   {FromAgent(newFilled[leader.Agent](r)), []string{"Hello.reads_same"}},
		"outcome": {FromOutcome(new(newFilled[pair.Outcome](r))), nil},
	} {
		if got := unsetFields(m.message.ProtoReflect(), m.except...); len(got) > 0 {
			t.Errorf("%s: %v are not converted", name, got)
		}
	}
}

// TestReports: every field that the rules use is converted, and the displayed report is the original, including
// unknown fields.
func TestReports(t *testing.T) {
	sent := fullReport(t)
	sent.Engine.Role, sent.Engine.Commits, sent.Engine.MirrorAttached = "primary", "held", false
	for _, w := range sent.GetEngine().GetWarnings() {
		w.Code = "commit_stalled"
	}
	sent.Engine.Warnings[0].Severity = witnessv1.Severity_SEVERITY_CRITICAL
	sent.Engine.Warnings = append(sent.Engine.Warnings, &witnessv1.Warning{Code: "rejoin_files"},
		&witnessv1.Warning{Code: "commits_unchecked"}, &witnessv1.Warning{Code: "replication_login_refused"},
		&witnessv1.Warning{Code: "unlogged_tables"}, &witnessv1.Warning{Code: "logical_slots"},
		&witnessv1.Warning{Code: "logical_slot_not_synchronized", Severity: witnessv1.Severity_SEVERITY_CRITICAL},
		&witnessv1.Warning{Code: "database_suspended", Severity: witnessv1.Severity_SEVERITY_CRITICAL},
		&witnessv1.Warning{Code: "checks_stale", Severity: witnessv1.Severity_SEVERITY_CRITICAL})
	sent.Risks.Warnings = sent.GetRisks().GetWarnings()[:1]
	sent.Risks.Warnings[0].Severity = witnessv1.Severity_SEVERITY_CRITICAL
	got, bad := toReport(sent)
	if bad != nil {
		t.Fatal(bad)
	}
	// These are the session's and the heartbeat's.
	got.State.Host, got.State.Start, got.State.Sequence, got.State.TermHeard = "a", "1", 1, 1
	got.State.Incarnation, got.State.Address, got.State.Interval = "i", "192.0.2.1", time.Second
	got.State.Drained = true                             // the leader's
	got.State.Engine.Stopped = !got.State.Engine.Stopped // the opposite of its field
	// The other warnings rule this out.
	got.State.Engine.Durability.OnlyUnlogged = !got.State.Engine.Durability.OnlyUnlogged
	if names := zeroFields(reflect.ValueOf(got), "Report"); len(names) > 0 {
		t.Errorf("%v are not converted", names)
	}
	shown := DisplayReport(got.Pair, got.State)
	want := proto.CloneOf(sent)
	addWarning(want.GetEngine(), want.GetRisks().GetWarnings()[0])
	want.Hooks, want.Risks, want.SettingsCheck = nil, nil, nil
	if _, err := protojson.Marshal(shown); err != nil {
		t.Error(err)
	}
	if !proto.Equal(shown, want) || len(shown.ProtoReflect().GetUnknown()) == 0 {
		t.Errorf("shown %v\nsent  %v", shown, want)
	}
	if len(sent.GetHooks()) == 0 {
		t.Error("a follower passes a report on without its hooks")
	}
	for _, bad := range [][]string{{"site"}, {"site=a,rack=4"}, {"host=db1"}, {"rack=4", "rack=5"}} {
		odd := proto.CloneOf(sent)
		odd.Member.Place = bad
		if r, refusal := toReport(odd); refusal != nil || r.State.Member.Place != "" || r.State.Member.Engine == "" {
			t.Errorf("an agent in %q: %v, %+v", bad, refusal, r.State.Member)
		}
	}
	other := DisplayReport("another pair", got.State)
	if !other.GetOtherRight() || other.GetEpoch() != 0 || other.GetPair() != "another pair" || other.GetEngine() == nil {
		t.Errorf("of another pair it is shown as %v", other)
	}
}

// fullReport returns a report with every field set, plus an unknown field.
func fullReport(t *testing.T) *witnessv1.PairReport {
	t.Helper()
	sent := &witnessv1.PairReport{}
	fillMessage(sent.ProtoReflect())
	sent.ServesFor = &durationpb.Duration{Seconds: -1 << 63, Nanos: 1<<31 - 1}
	sent.Member.Place = []string{"rack=4", "site=a"}
	sent.Drill.Outages = append(sent.Drill.Outages, sent.Drill.GetOutages()[0])
	if names := unsetFields(sent.ProtoReflect()); len(names) > 0 {
		t.Fatalf("%v are not filled", names)
	}
	sent.ProtoReflect().SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 1000, protowire.VarintType), 7))
	return sent
}

// fillMessage gives every field of a message a value.
func fillMessage(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		f := m.Descriptor().Fields().Get(i)
		var v protoreflect.Value
		switch {
		case f.Message() != nil && f.IsList():
			v = m.NewField(f)
			fillMessage(v.List().AppendMutable().Message())
		case f.Message() != nil:
			v = m.NewField(f)
			fillMessage(v.Message())
		case f.IsList() && f.Kind() == protoreflect.Uint64Kind:
			v = m.NewField(f)
			v.List().Append(protoreflect.ValueOfUint64(5))
		case f.IsList():
			v = m.NewField(f)
			v.List().Append(protoreflect.ValueOfString("a-word"))
		case f.Kind() == protoreflect.StringKind:
			v = protoreflect.ValueOfString("a-word")
		case f.Kind() == protoreflect.BoolKind:
			v = protoreflect.ValueOfBool(true)
		case f.Kind() == protoreflect.EnumKind:
			v = protoreflect.ValueOfEnum(1)
		case f.Kind() == protoreflect.Int32Kind:
			v = protoreflect.ValueOfInt32(5)
		case f.Kind() == protoreflect.Uint32Kind:
			v = protoreflect.ValueOfUint32(5)
		case f.Kind() == protoreflect.Int64Kind:
			v = protoreflect.ValueOfInt64(5)
		case f.Kind() == protoreflect.FloatKind:
			v = protoreflect.ValueOfFloat32(5)
		default:
			v = protoreflect.ValueOfUint64(5)
		}
		m.Set(f, v)
	}
}

// zeroFields returns the names of all zero fields, recursively.
func zeroFields(v reflect.Value, name string) []string {
	switch {
	case v.Kind() == reflect.Struct:
		var names []string
		for f, field := range v.Fields() {
			names = append(names, zeroFields(field, name+"."+f.Name)...)
		}
		return names
	case v.IsZero():
		return []string{name}
	}
	return nil
}

// TestRoundTrip: converting to a message and back changes nothing.
func TestRoundTrip(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 100 {
		agent := newFilled[leader.Agent](r)
		if got, bad := ToAgent(FromAgent(agent)); bad != nil || got != agent {
			t.Fatalf("got %+v, %v\nwant %+v", got, bad, agent)
		}
		policy := newFilled[pair.Policy](r)
		policy.Profile, policy.Sites = CustomProfile, pair.Sites{} // see ParseSites
		policy.Preference = pair.Preference{}                      // package failback reads it, because that needs the record
		policy.DisposableTables += ".*"
		if got, bad := ToPolicy(pair.DefaultPolicy(), fromPolicy(policy)); bad != nil || got != policy {
			t.Fatalf("got %+v, %v\nwant %+v", got, bad, policy)
		}
		member := newFilled[pair.Member](r)
		if got := toMember(fromMember(member)); got != member {
			t.Fatalf("got %+v, want %+v", got, member)
		}
	}
}

// TestMuteAnswersSayNothing: an untrusted record is not sent (rule R15).
func TestMuteAnswersSayNothing(t *testing.T) {
	p := newFilled[leader.PairAnswer](rand.New(rand.NewPCG(5, 6)))
	m := fromPairAnswer("here", p)
	want := &witnessv1.PairAnswer{
		Pair: m.GetPair(), Name: m.GetName(), Instance: m.GetInstance(), Mute: true, Refused: string(p.Refused),
		IncumbentAge: durationpb.New(p.IncumbentAge),
	}
	if !proto.Equal(m, want) {
		t.Errorf("got %v, want %v", m, want)
	}
}

// TestEnumsHaveTheSameNumbers: enums are converted by number, so each number must have the same name on both
// sides.
func TestEnumsHaveTheSameNumbers(t *testing.T) {
	check := func(names map[int32]string, prefix string, word func(int) string) {
		t.Helper()
		for n, name := range names {
			got := strings.ToUpper(strings.ReplaceAll(word(int(n)), " ", "_"))
			want := strings.TrimPrefix(name, prefix)
			if n == 0 {
				continue
			}
			aliases := map[string]string{"EXCHANGE": "MIRROR_EXCHANGE", "FORCED_REPLICA": "FORCED_PROMOTION"}
			if got != want && got != aliases[want] && got != want+"_FAILOVER" {
				t.Errorf("%s is %q in package pair", name, word(int(n)))
			}
		}
		if got := word(len(names)); got != "unspecified" {
			t.Errorf("%s%s is not in the schema", prefix, got)
		}
	}
	check(witnessv1.Right_name, "RIGHT_", func(i int) string { return pair.Right(i).String() })
	check(witnessv1.Mode_name, "MODE_", func(i int) string { return pair.Mode(i).String() })
	check(witnessv1.Stage_name, "STAGE_", func(i int) string { return pair.Stage(i).String() })
	check(witnessv1.ProcedureKind_name, "PROCEDURE_KIND_", func(i int) string { return pair.ProcedureKind(i).String() })
	check(witnessv1.ProcedureStep_name, "PROCEDURE_STEP_", func(i int) string { return pair.ProcedureStep(i).String() })
	if witnessv1.Request_REQUEST_ARM != witnessv1.Request(protocol.RequestArm) ||
		witnessv1.Request_REQUEST_EXPOSE != witnessv1.Request(protocol.RequestExpose) || len(witnessv1.Request_name) != 3 {
		t.Error("requests have other numbers in package pair")
	}
	if witnessv1.SiteRequest_SITE_REQUEST_ARM != witnessv1.SiteRequest(protocol.SiteRequestArm) ||
		witnessv1.SiteRequest_SITE_REQUEST_DISARM != witnessv1.SiteRequest(protocol.SiteRequestDisarm) {
		t.Error("site requests have other numbers in package pair")
	}
}

func TestPolicy(t *testing.T) {
	fast, _ := pair.ProfilePolicy("fast")
	custom := pair.DefaultPolicy()
	custom.Profile, custom.Lease = "custom", 4*time.Second
	guarded := custom
	guarded.Guard = time.Second
	protected, spareOff := pair.DefaultPolicy(), fast
	protected.Protection = pair.Protection{Strict: true, SpareAfter: time.Minute, SiteLimit: time.Minute}
	protectedFast := fast
	protectedFast.Protection, spareOff.SpareAfter = protected.Protection, pair.SpareOff
	protected.Health = pair.HealthPolicy{LeaveSick: true, MirrorLagTimeout: time.Minute}
	protectedFast.Health = protected.Health
	seconds := func(n int) *durationpb.Duration { return durationpb.New(time.Duration(n) * time.Second) }
	for name, tt := range map[string]struct {
		base pair.Policy
		is   *witnessv1.Policy
		want pair.Policy
	}{
		"empty request":           {pair.DefaultPolicy(), nil, pair.DefaultPolicy()},
		"a profile":               {pair.DefaultPolicy(), &witnessv1.Policy{Profile: "fast"}, fast},
		"a duration":              {pair.DefaultPolicy(), &witnessv1.Policy{Lease: seconds(4)}, custom},
		"over a profile":          {fast, &witnessv1.Policy{Profile: "default", Lease: seconds(4)}, custom},
		"what was custom stays":   {custom, &witnessv1.Policy{Profile: "custom"}, custom},
		"what is a profile again": {pair.DefaultPolicy(), &witnessv1.Policy{Lease: seconds(3)}, pair.DefaultPolicy()},
		"explicitly custom":       {custom, &witnessv1.Policy{Profile: "custom", Guard: seconds(1)}, guarded},
		"protection stays":        {protected, &witnessv1.Policy{Profile: "fast"}, protectedFast},
		"protection off": {
			protectedFast, &witnessv1.Policy{
				Strict: new(false), SpareAfter: seconds(-1), SiteFailover: seconds(0), LeaveSick: new(false),
				MirrorLagTimeout: seconds(30),
			}, spareOff,
		},
	} {
		if got, bad := ToPolicy(tt.base, tt.is); bad != nil || got != tt.want {
			t.Errorf("%s: got %+v, %v\nwant %+v", name, got, bad, tt.want)
		}
	}
	if _, bad := ToPolicy(fast, &witnessv1.Policy{Profile: "hasty"}); bad == nil || bad.Reason != pair.ReasonBadSpec {
		t.Errorf("unknown profile: %v", bad)
	}
}

// TestNoDurationIsLeftOut: durations that an agent omits are shown as "0s", for this pair and for another.
func TestNoDurationIsLeftOut(t *testing.T) {
	r, bad := toReport(&witnessv1.PairReport{Pair: "p"})
	if bad != nil {
		t.Fatal(bad)
	}
	for _, id := range []pair.ID{"p", "another"} {
		m := DisplayReport(id, r.State)
		if m.GetLongestLease() == nil || m.GetPromise() == nil || m.GetServesFor() == nil {
			t.Errorf("pair %s: %v", id, m)
		}
	}
}
