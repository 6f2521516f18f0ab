package wire_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/wire"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// fill sets everything in a value to something other than zero.
func fill(v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Second))
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("x")
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	default:
		for _, field := range v.Fields() {
			fill(field)
		}
	}
}

// TestEveryFieldOfAReportArrives sets one field at a time, so it also finds two that are swapped.
func TestEveryFieldOfAReportArrives(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[protocol.Report]()) {
		var sent protocol.Report
		fill(reflect.ValueOf(&sent).Elem().FieldByIndex(field.Index))
		if got := wire.DecodeReport(wire.EncodeReport(&sent)); !reflect.DeepEqual(got, sent) {
			t.Errorf("%s: sent %+v, got %+v", field.Name, sent, got)
		}
	}
}

func TestRequestsMatchTheSchema(t *testing.T) {
	m := wire.EncodeReport(&protocol.Report{Request: protocol.RequestExpose, SiteRequest: protocol.SiteRequestDisarm})
	if m.GetRequest() != witnessv1.Request_REQUEST_EXPOSE ||
		m.GetSiteRequest() != witnessv1.SiteRequest_SITE_REQUEST_DISARM {
		t.Errorf("got %v", m)
	}
}

func TestReportHasTheCapabilitiesThat050Reads(t *testing.T) {
	m := wire.EncodeReport(&protocol.Report{})
	if !m.GetKnowsReplicas() || !m.GetReadsMirrorDrained() || !m.GetChecksSettings() {
		t.Errorf("got %v", m)
	}
}
