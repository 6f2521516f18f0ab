package bundle

import (
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func filterToText(f *Filter, m proto.Message) string {
	f.Message(m)
	return strings.ReplaceAll(protojson.Format(m), `\"`, `"`)
}

// plant puts a secret into the string fields whose name matches, at any depth.
func plant(m protoreflect.Message, names *regexp.Regexp) {
	for fields, i := m.Descriptor().Fields(), 0; i < fields.Len(); i++ {
		field := fields.Get(i)
		planted := protoreflect.ValueOfString("PLANTED=" + string(field.FullName()))
		switch {
		case field.IsMap():
		case field.Message() != nil && field.IsList():
			plant(m.Mutable(field).List().AppendMutable().Message(), names)
		case field.Message() != nil:
			plant(m.Mutable(field).Message(), names)
		case field.Kind() != protoreflect.StringKind || !names.MatchString(string(field.FullName())):
		case field.IsList():
			m.Mutable(field).List().Append(planted)
		default:
			m.Set(field, planted)
		}
	}
}

// TestNoResponseKeepsFreeText goes by the names that the schemas use for text, so it also guards against a careless
// addition to the allowlist.
func TestNoResponseKeepsFreeText(t *testing.T) {
	freeText := regexp.MustCompile(`\.(cause|command|complaint|logins|output|refused|request|text|trouble|unable|value|` +
		`warning|waits_for|without_effect|not_promotable|replica_limit|unchecked|\w+_note|\w+_open)$|` +
		`\.(PauseNote|Procedure|Drill|Campaign|HostDrain)\.reason$|TaskResult\.error$|EngineState\.step$|Warning\.remedy$|` +
		`(Outcome|Step|State|Result|Node|[Cc]ondition|Prediction)\.detail$`)
	for _, m := range []proto.Message{
		&witnessv1.GetStatusResponse{}, &witnessv1.ListPairsResponse{}, &witnessv1.ListClustersResponse{},
		&witnessv1.ListCampaignsResponse{}, &witnessv1.ListEventsResponse{},
	} {
		plant(m.ProtoReflect(), freeText)
		expectClean(t, filterToText(NewFilter(false), m), redacted)
	}
}

// TestAdditionsStayOut: a field, key or attribute that nobody has listed stays out, even with --include-output.
func TestAdditionsStayOut(t *testing.T) {
	f := NewFilter(true)
	for _, name := range []string{"Pair.mirror", "Pair.epoch", "Pair.members", "Pair.labels"} {
		delete(f.api, name) // as if it had just been added
	}
	p := &witnessv1.Pair{
		Name: "sales", Mirror: "PLANTED", Epoch: 7, Members: []*witnessv1.Member{{Host: "PLANTED"}}, Labels: []string{"PLANTED"},
	}
	expectClean(t, filterToText(f, p), "sales")
	if p.GetEpoch() != 0 {
		t.Error("an unlisted number was kept")
	}
	expectClean(t, filterToText(f, &witnessv1.Event{Request: `{"pair":"sales","added":"PLANTED"}`}), "sales")
	config, _ := Machine{Filter: f}.filterConfig([]byte("host: db1\nadded: {host: PLANTED}\ntls: {listen: PLANTED}"))
	expectClean(t, string(config), "host: db1")
	expectClean(t, string(f.filterJournal("witnessd", []byte("time=now level=INFO msg=started fresh=PLANTED"))), "started")
	expectClean(t, f.Describe(), "Pair.mirror", "Pair.epoch", "request.added", "config.added", "tls.listen", "log.fresh")
}

func TestListedFieldsExist(t *testing.T) {
	for name := range parseAllowlist(apiAllowlist) {
		if _, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName("witness.v1." + name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestNodeProblems(t *testing.T) {
	status := &witnessv1.GetStatusResponse{Nodes: []*witnessv1.NodeStatus{{Problems: []*witnessv1.NodeProblem{
		{Code: "peer_unresolved", Text: "has no address for w2"}, {Code: "disk_failing", Text: "PLANTED"},
	}}}}
	expectClean(t, filterToText(NewFilter(false), status), "has no address for w2", "disk_failing")
}

func TestStoredEvents(t *testing.T) {
	for kept, e := range map[string]*witnessv1.Event{
		"db2 promoted: lease of db1 ended": {Kind: "PROMOTED",
			Cause: "db2 promoted: lease of db1 ended; rows may be missing (warning from db1: PLANTED)"},
		"mirror has confirmed nothing": {Kind: "EXPOSED", Cause: "db1 serves alone: mirror has confirmed nothing for 3s"},
		"REDACTED (SQLSTATE 42601)":    {Kind: "PRIMARY_DOWN", Cause: "PLANTED (SQLSTATE 42601)", Reason: new("EXPOSED")},
		"OF_A_LATER_RELEASE":           {Kind: "OF_A_LATER_RELEASE", Cause: "PLANTED"},
		`"outage_ms":1234567`:          {Request: `{"kind":"failover","outage_ms":1234567}`},
		`"pair":"sales"`:               {Request: `{"pair":"sales","reason":"PLANTED"}`},
		`"value":"64MB"`:               {Request: `{"set":[{"name":"work_mem","value":"64MB"},{"name":"app.pin","value":"PLANTED"}]}`},
		"host all app ::1/128 ldap":    {Request: `{"allow":["host all app ::1/128 ldap ldapbindpasswd = PLANTED"]}`},
		"CHANGE_REFUSED":               {Kind: "CHANGE_REFUSED", Request: `{"set":[{"name":"work_mem","value":"PLANTED`},
	} {
		e.Hash = []byte("a digest")
		if expectClean(t, filterToText(NewFilter(false), e), kept); e.GetHash() != nil {
			t.Error("the hash was kept")
		}
	}
}
