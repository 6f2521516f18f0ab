package rpc

import (
	"context"
	"errors"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/durationpb"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/witnessd/rpc/apierr"
)

// Limits that hold for any input.
const (
	// answerTime is far above what an answer takes, and below what a caller would wait.
	answerTime = 5 * time.Second
	// maxRefusal bounds a status with its details: encoded twice over it must fit into the 8 KiB of headers that
	// many gRPC libraries take.
	maxRefusal = 3 << 10
)

// long is a word that is longer than any limit.
var long = strings.Repeat("ü", 32<<10)

// seedRequests returns valid and invalid requests for each method that FuzzCall calls.
func seedRequests() map[string][]proto.Message {
	all := changeSeeds()
	maps.Copy(all, readSeeds())
	maps.Copy(all, replicaSeeds())
	maps.Copy(all, clusterSeeds())
	maps.Copy(all, witnessSeeds())
	maps.Copy(all, campaignSeeds())
	return all
}

// invalidPolicy returns a policy that must be rejected.
func invalidPolicy() *witnessv1.Policy {
	return &witnessv1.Policy{Profile: "fast", Lease: &durationpb.Duration{Seconds: -1 << 40}, Guard: durationpb.New(time.Hour)}
}

// changeSeeds returns the calls that change a pair.
func changeSeeds() map[string][]proto.Message {
	members := []*witnessv1.Member{{Host: "c", Instance: "db"}, {Host: "d", Instance: "db"}}
	return map[string][]proto.Message{
		"AdminService.CreatePair": {
			&witnessv1.CreatePairRequest{Name: "crm", Members: members, Primary: "c", By: "ann"},
			&witnessv1.CreatePairRequest{Name: long, Members: members[:1], Mode: 9, Policy: invalidPolicy(), By: long},
			&witnessv1.CreatePairRequest{Name: long, Members: members, Primary: long},
			&witnessv1.CreatePairRequest{Name: "crm", Members: members, Primary: "c", Policy: &witnessv1.Policy{Profile: long}},
		},
		"AdminService.Switchover": {
			&witnessv1.SwitchoverRequest{Pair: "sales", Target: "b", ExpectedRevision: 3, ExpectedEpoch: 1, By: "ann"},
			&witnessv1.SwitchoverRequest{Pair: "sales", Target: long},
		},
		"AdminService.ForceFailover": {
			&witnessv1.ForceFailoverRequest{Pair: "sales", ExpectedEpoch: 1, AcceptLoss: true, HostOff: "a"},
			&witnessv1.ForceFailoverRequest{Pair: "sales", ExpectedEpoch: 1, HostOff: long},
		},
		"AdminService.Pause": {
			&witnessv1.PauseRequest{Pair: "sales", Mode: 2, By: "ann", Reason: "patching"},
			&witnessv1.PauseRequest{Pair: "sales", Mode: -1}, &witnessv1.PauseRequest{Pair: "forming", Reason: long},
		},
		"AdminService.Resume": {&witnessv1.ResumeRequest{Pair: "sales"}, &witnessv1.ResumeRequest{Pair: long}},
		"AdminService.SetPolicy": {
			&witnessv1.SetPolicyRequest{Pair: "id-gone"},
			&witnessv1.SetPolicyRequest{Pair: "sales", Policy: &witnessv1.Policy{Profile: "patient"}, By: "ann"},
			&witnessv1.SetPolicyRequest{Pair: "sales", Policy: invalidPolicy()}, &witnessv1.SetPolicyRequest{Pair: "gone"},
		},
		"AdminService.Configure": {
			&witnessv1.ConfigureRequest{Pair: "sales", Set: []*witnessv1.Setting{{Name: "work_mem", Value: "1MB"}}, By: "ann"},
			&witnessv1.ConfigureRequest{Pair: "sales", Unset: []string{long}, Disallow: []string{long}},
			&witnessv1.ConfigureRequest{Pair: "sales", Set: []*witnessv1.Setting{{Name: long, Value: long}}},
			&witnessv1.ConfigureRequest{Pair: "sales", Allow: []string{long, "host a a all md5"}},
			&witnessv1.ConfigureRequest{},
		},
		"AdminService.Reclone":       {&witnessv1.RecloneRequest{Pair: "sales", Host: long}, &witnessv1.RecloneRequest{Pair: "sales"}},
		"AdminService.Upgrade":       {&witnessv1.UpgradeRequest{Pair: "sales", Version: 17, Hold: true, Reason: long}},
		"AdminService.DecideUpgrade": {&witnessv1.DecideUpgradeRequest{Pair: "sales", Procedure: long, Rollback: true}},
		"AdminService.Restart": {
			&witnessv1.RestartRequest{Pair: "copies", Replica: long},
			&witnessv1.RestartRequest{Pair: "sales", By: "ann", Reason: long},
			&witnessv1.RestartRequest{Pair: "sales", Interrupt: true, ExpectedRevision: 3, ExpectedEpoch: 1},
		},
		"AdminService.ReplaceMirror": {
			&witnessv1.ReplaceMirrorRequest{Pair: "sales", Member: members[0]},
			&witnessv1.ReplaceMirrorRequest{Pair: "copies", Member: members[0]},
			&witnessv1.ReplaceMirrorRequest{Pair: "copies", Member: &witnessv1.Member{Host: "c"}},
			&witnessv1.ReplaceMirrorRequest{Pair: "sales", Member: &witnessv1.Member{Host: long, Instance: long}},
		},
		"AdminService.RemovePair": {
			&witnessv1.RemovePairRequest{Pair: "forming", By: "ann"}, &witnessv1.RemovePairRequest{Pair: "sales", HostOff: "a"},
			&witnessv1.RemovePairRequest{Pair: "sales", HostOff: long},
		},
		"AdminService.StartDrill": {
			&witnessv1.StartDrillRequest{Pair: "sales", Degree: 2, By: "ann", Reason: "the quarter's", ExpectedEpoch: 1},
			&witnessv1.StartDrillRequest{Pair: "sales", Degree: -1, Reason: long}, &witnessv1.StartDrillRequest{Pair: long},
		},
		"AdminService.CancelOperation": {&witnessv1.CancelOperationRequest{Pair: "sales", Operation: long}},
		"AdminService.StopDrill":       {&witnessv1.StopDrillRequest{Pair: "sales", By: long}, &witnessv1.StopDrillRequest{}},
		"AdminService.ExplainDrill": {
			&witnessv1.ExplainDrillRequest{Pair: "sales", Degree: 2}, &witnessv1.ExplainDrillRequest{Pair: "id-gone", Degree: 9},
		},
		"EnrollService.CreateToken":  {&witnessv1.CreateTokenRequest{Host: "a"}, &witnessv1.CreateTokenRequest{Host: long}},
		"EnrollService.ListOwnPairs": {&witnessv1.ListOwnPairsRequest{}},
		"EnrollService.ListTokens":   {&witnessv1.ListTokensRequest{}},
		"EnrollService.RevokeToken":  {&witnessv1.RevokeTokenRequest{Id: "x"}, &witnessv1.RevokeTokenRequest{Id: long}},
		"EnrollService.Enroll":       {&witnessv1.EnrollRequest{Token: long, Host: "a", Request: long}},
		"EnrollService.Renew":        {&witnessv1.RenewRequest{Request: long}},
		"AdminService.SetLabels": {
			&witnessv1.SetLabelsRequest{Pair: "sales", Labels: []string{"team=payroll"}},
			&witnessv1.SetLabelsRequest{Pair: "sales", Labels: []string{long}}, &witnessv1.SetLabelsRequest{},
		},
		"AdminService.AdoptPair": {
			&witnessv1.AdoptPairRequest{Pair: "sales", Host: "a"}, &witnessv1.AdoptPairRequest{Pair: "sales", Host: long},
		},
	}
}

// replicaSeeds returns the calls that concern replicas.
func replicaSeeds() map[string][]proto.Message {
	c := &witnessv1.Member{Host: "c", Instance: "copies"}
	return map[string][]proto.Message{
		"AdminService.SetReplica": {
			&witnessv1.SetReplicaRequest{Pair: "copies", Replica: &witnessv1.Replica{Member: c, Spare: true}, By: "ann"},
			&witnessv1.SetReplicaRequest{Pair: "copies", Replica: &witnessv1.Replica{Member: c, Delay: durationpb.New(-1)}},
			&witnessv1.SetReplicaRequest{Pair: "sales", Replica: &witnessv1.Replica{Member: &witnessv1.Member{Host: long}}},
			&witnessv1.SetReplicaRequest{},
		},
		"AdminService.RemoveReplica": {
			&witnessv1.RemoveReplicaRequest{Pair: "copies", Host: "c"}, &witnessv1.RemoveReplicaRequest{Pair: "sales", Host: "a"},
			&witnessv1.RemoveReplicaRequest{Pair: "copies", Host: long},
		},
		"AdminService.ExplainConfigure": {
			&witnessv1.ExplainConfigureRequest{Pair: "copies", Set: []*witnessv1.Setting{{Name: "work_mem", Value: "1MB"}}},
			&witnessv1.ExplainConfigureRequest{Pair: "sales", Unset: []string{long}, Allow: []string{long}},
			&witnessv1.ExplainConfigureRequest{Pair: "id-gone"},
		},
		"AdminService.ExplainPromotion": {
			&witnessv1.ExplainPromotionRequest{Pair: "copies", Target: "c"},
			&witnessv1.ExplainPromotionRequest{Pair: "id-gone", Target: long},
		},
		"AdminService.PromoteReplica": {
			&witnessv1.PromoteReplicaRequest{Pair: "copies", Target: "c", ExpectedEpoch: 1, AcceptLoss: true, HostsOff: []string{"a", long}},
			&witnessv1.PromoteReplicaRequest{Pair: "copies", Target: "c", ExpectedEpoch: 1, HostsOff: make([]string, 1000)},
			&witnessv1.PromoteReplicaRequest{Pair: "sales", Target: long},
		},
	}
}

// readSeeds returns the calls that read pairs.
func readSeeds() map[string][]proto.Message {
	return map[string][]proto.Message{
		"AdminService.GetPair": {
			&witnessv1.GetPairRequest{Pair: "sales"}, &witnessv1.GetPairRequest{Pair: "id-gone"},
			&witnessv1.GetPairRequest{Pair: "sales", Stale: true}, &witnessv1.GetPairRequest{Pair: long, Stale: true},
		},
		"AdminService.ListPairs":   {&witnessv1.ListPairsRequest{}, &witnessv1.ListPairsRequest{Stale: true}},
		"AdminService.WatchPairs":  {&witnessv1.WatchPairsRequest{Pair: "sales"}, &witnessv1.WatchPairsRequest{Pair: long}},
		"AdminService.ExplainPair": {&witnessv1.ExplainPairRequest{Pair: "busy"}, &witnessv1.ExplainPairRequest{Pair: long}},
		"AdminService.ListSamples": {
			&witnessv1.ListSamplesRequest{}, &witnessv1.ListSamplesRequest{Pair: "sales"}, &witnessv1.ListSamplesRequest{Pair: long},
		},
		"AdminService.ListPredictions": {
			&witnessv1.ListPredictionsRequest{Lost: []string{"host=a", "node=n1"}}, &witnessv1.ListPredictionsRequest{},
			&witnessv1.ListPredictionsRequest{Lost: []string{long, "//=,"}},
		},
		"AdminService.GetProcedure": {
			&witnessv1.GetProcedureRequest{Procedure: "p1"}, &witnessv1.GetProcedureRequest{Procedure: long},
		},
		"AdminService.WatchProcedure": {
			&witnessv1.WatchProcedureRequest{Procedure: "p1"}, &witnessv1.WatchProcedureRequest{Procedure: long},
		},
		"AdminService.ListEvents": {
			&witnessv1.ListEventsRequest{Pair: "gone", After: proto.Uint64(1), Limit: 1<<32 - 1},
			&witnessv1.ListEventsRequest{Pair: long, Stale: true},
		},
		"AdminService.WatchEvents": {
			&witnessv1.WatchEventsRequest{After: proto.Uint64(1<<64 - 1)}, &witnessv1.WatchEventsRequest{Pair: long},
		},
	}
}

// witnessSeeds returns the calls that concern the witness itself.
func witnessSeeds() map[string][]proto.Message {
	return map[string][]proto.Message{
		"WitnessService.GetStatus": {&witnessv1.GetStatusRequest{Local: true}, &witnessv1.GetStatusRequest{}},
		"WitnessService.AddNode": {
			&witnessv1.AddNodeRequest{Id: "n4", RaftAddress: "n4:7400", ApiAddress: "n4:7401"},
			&witnessv1.AddNodeRequest{Id: "n5", RaftAddress: "n5:7400", ApiAddress: "n5:7401"},
			&witnessv1.AddNodeRequest{Id: "n5", RaftAddress: long, ApiAddress: ":"}, &witnessv1.AddNodeRequest{Id: long},
		},
		"WitnessService.RemoveNode": {&witnessv1.RemoveNodeRequest{Id: "n1"}, &witnessv1.RemoveNodeRequest{Id: long}},
		"WitnessService.TransferLeadership": {
			&witnessv1.TransferLeadershipRequest{To: "n2"}, &witnessv1.TransferLeadershipRequest{To: long},
		},
		"WitnessService.Snapshot": {&witnessv1.SnapshotRequest{}},
	}
}

// campaignSeeds returns the calls that concern many pairs.
func campaignSeeds() map[string][]proto.Message {
	orders := []*witnessv1.CampaignOrder{
		{Kind: 1, Where: []string{"host=a"}}, {Kind: 2, Where: []string{"host=a"}, Stay: true}, {Kind: 9}, nil,
		{Kind: 3, Pairs: []string{"sales", long}, AtOnce: 1<<32 - 1}, {Kind: 3, Pairs: []string{"sales", "forming"}},
		{Kind: 4, Where: []string{"host=a", "host=b"}, Program: "upgrade"}, {Kind: 4, Where: []string{long}, Program: long},
	}
	all := map[string][]proto.Message{
		"AdminService.StopCampaign": {
			&witnessv1.StopCampaignRequest{Campaign: "x", By: "ann"}, &witnessv1.StopCampaignRequest{Campaign: long, By: long},
		},
		"AdminService.ListCampaigns": {
			&witnessv1.ListCampaignsRequest{}, &witnessv1.ListCampaignsRequest{Campaign: long},
		},
		"AdminService.WatchCampaign": {&witnessv1.WatchCampaignRequest{Campaign: long}},
	}
	for _, o := range orders {
		all["AdminService.ExplainCampaign"] = append(all["AdminService.ExplainCampaign"],
			&witnessv1.ExplainCampaignRequest{Order: o})
		all["AdminService.StartCampaign"] = append(all["AdminService.StartCampaign"],
			&witnessv1.StartCampaignRequest{Order: o, By: "ann", Reason: "new kernel"})
	}
	return all
}

// elsewhere lists the methods that have their own fuzz target.
var elsewhere = map[string]string{
	"AgentService.Session":    "FuzzSession",
	"RelayService.Relay":      "FuzzRelay",
	"PartnerService.Link":     "FuzzLink in agent/link",
	"PartnerService.Describe": "FuzzCalls in agent/link",
	"PartnerService.Password": "FuzzCalls in agent/link",

	"PartnerService.ReadCatalog":       "FuzzCalls in agent/link",
	"PartnerService.ServerCertificate": "FuzzCalls in agent/link",
	"PartnerService.WatchClients":      "FuzzClients in agent/link",
}

// TestEveryMethodIsFuzzed fails when a method is added to the schema and to no target.
func TestEveryMethodIsFuzzed(t *testing.T) {
	seeds := seedRequests()
	protoregistry.GlobalFiles.RangeFilesByPackage("witness.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			s := file.Services().Get(i)
			for j := range s.Methods().Len() {
				name := string(s.Name()) + "." + string(s.Methods().Get(j).Name())
				if len(seeds[name]) == 0 && elsewhere[name] == "" {
					t.Errorf("%s has neither seeds for FuzzCall nor a target of its own", name)
				}
				delete(seeds, name)
			}
		}
		return true
	})
	for name := range seeds {
		t.Errorf("%s is not in the schema", name)
	}
}

// methodNames are the names of calls in a stable order, so that a number in an input means the same in every run.
func methodNames() []string {
	var names []string
	for name := range seedRequests() {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// FuzzCall calls a method with an arbitrary request. The response must be prompt, an error must be one of the
// witness's own refusals, and neither refusals nor reads may change anything.
func FuzzCall(f *testing.F) {
	all, seeds := methodNames(), seedRequests()
	for i, name := range all {
		for _, m := range seeds[name] {
			body, err := proto.Marshal(m)
			if err != nil {
				f.Fatal(err)
			}
			f.Add(uint8(i), body)
		}
	}
	b := newBench(f)
	f.Fuzz(func(t *testing.T, which uint8, body []byte) {
		method := "/witness.v1." + strings.Replace(all[int(which)%len(all)], ".", "/", 1)
		request, err := messageOf(method, protoreflect.MethodDescriptor.Input)
		if err != nil {
			t.Fatal(err)
		}
		if proto.Unmarshal(body, request) != nil {
			return
		}
		b.reset(t)
		b.term.raiseLevel()
		records := func() []any { return []any{b.term.ledger.Pairs(), b.term.ledger.Clusters()} }
		before := records()
		began := time.Now()
		err = b.call(method, request)
		if took := time.Since(began); took > answerTime {
			t.Fatalf("%s took %v: %v", method, took, err)
		}
		checkRefusal(t, err)
		if changed := !reflect.DeepEqual(before, records()); changed && (err != nil || isReadOnly(method)) {
			t.Fatalf("%s changed something and answered %v", method, err)
		}
	})
}

// call makes one call. It reads the first message of a stream, or all of a snapshot.
func (b *bench) call(method string, request proto.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*answerTime)
	defer cancel()
	response, err := messageOf(method, protoreflect.MethodDescriptor.Output)
	if err != nil {
		return err
	}
	if !strings.Contains(method, "Watch") && !strings.HasSuffix(method, "/Snapshot") {
		return b.conn.Invoke(ctx, method, request, response)
	}
	stream, err := b.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := stream.CloseSend(); err != nil {
		return err
	}
	err = stream.RecvMsg(response)
	for err == nil && strings.HasSuffix(method, "/Snapshot") {
		err = stream.RecvMsg(response)
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// checkRefusal checks that an error has a reason code and a message, and fits any client's header limit.
func checkRefusal(t *testing.T, err error) {
	t.Helper()
	if err == nil {
		return
	}
	st := status.Convert(err)
	switch st.Code() {
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition, codes.Aborted,
		codes.ResourceExhausted:
	default:
		t.Fatalf("refused with %v: %.300s", st.Code(), err.Error())
	}
	if apierr.ReasonOf(err) == "" || st.Message() == "" {
		t.Fatalf("refused without a reason: %.300s", err.Error())
	}
	if size := proto.Size(st.Proto()); size > maxRefusal {
		t.Fatalf("a refusal of %d bytes, at most %d: %.300s", size, maxRefusal, err.Error())
	}
}
