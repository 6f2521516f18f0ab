package client

import (
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestIsReadOnly lists the methods that are resent freely. A method that changes something must not be named like them.
func TestIsReadOnly(t *testing.T) {
	readOnly := map[protoreflect.Name]bool{
		"ListOwnPairs": true, "ExplainConfigure": true,
		"GetPair": true, "ListPairs": true, "ExplainPair": true, "ListPredictions": true, "GetProcedure": true,
		"ExplainCampaign": true, "ListCampaigns": true, "ExplainDrill": true, "ListEvents": true, "GetStatus": true,
		"ListTokens": true, "ExplainPromotion": true, "GetCluster": true, "ListClusters": true, "ListSamples": true,
	}
	for _, file := range []protoreflect.FileDescriptor{
		witnessv1.File_witness_v1_admin_proto, witnessv1.File_witness_v1_node_proto, witnessv1.File_witness_v1_enroll_proto,
	} {
		service := file.Services().Get(0)
		for i := range service.Methods().Len() {
			name := service.Methods().Get(i).Name()
			if got := isReadOnly("/" + string(service.FullName()) + "/" + string(name)); got != readOnly[name] {
				t.Errorf("isReadOnly(%s) = %v, want %v", name, got, readOnly[name])
			}
		}
	}
}
