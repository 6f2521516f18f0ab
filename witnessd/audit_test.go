package witnessd_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// findAuditEvent returns the newest audit event of a call whose request contains words.
func (w *world) findAuditEvent(call, words string) *witnessv1.Event {
	w.t.Helper()
	for _, e := range slices.Backward(w.listEvents("")) {
		if e.GetCall() == call && strings.Contains(e.GetRequest(), words) {
			return e
		}
	}
	return nil
}

// TestNoChangeWithoutARecord: canceling a call midway does not hide the change, even after the caller's quota of
// audited refusals is used up.
func TestNoChangeWithoutARecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		admin := w.adminClient(w.waitLeader())
		for range 50 {
			_, _ = admin.Pause(t.Context(), &witnessv1.PauseRequest{Pair: "typo"})
		}
		w.net.SetLatency(20 * time.Millisecond)
		hidden, unknown := 0, 0
		for d := 100 * time.Millisecond; d > 0; d -= 5 * time.Millisecond {
			label, reason := "after="+d.String(), "after "+d.String()
			ctx, cancel := context.WithTimeout(t.Context(), d)
			_, failed := admin.SetLabels(ctx, &witnessv1.SetLabelsRequest{Pair: "sales", Labels: []string{label}})
			cancel()
			ctx, cancel = context.WithTimeout(t.Context(), d)
			_, gaveUp := admin.Pause(ctx, &witnessv1.PauseRequest{Pair: "sales", Reason: reason})
			cancel()
			time.Sleep(time.Second)
			m, err := admin.GetPair(t.Context(), &witnessv1.GetPairRequest{Pair: "sales"})
			if err != nil {
				t.Fatal(err)
			}
			if slices.Contains(m.GetPair().GetLabels(), label) {
				if failed != nil {
					hidden++
				}
				if e := w.findAuditEvent("SetLabels", label); e.GetOutcome() != "OK" {
					t.Errorf("labels set within %v (%v): the history has %v", d, failed, e)
				}
			}
			if m.GetPair().GetPause().GetReason() == reason {
				if gaveUp != nil {
					unknown++
				}
				if e := w.findAuditEvent("Pause", reason); e.GetKind() != "CHANGE" {
					t.Errorf("paused within %v (%v): the history has %v", d, gaveUp, e)
				}
			}
			if _, err := admin.Resume(t.Context(), &witnessv1.ResumeRequest{Pair: "sales"}); err != nil {
				t.Fatal(err)
			}
		}
		if hidden == 0 || unknown == 0 {
			t.Errorf("%d and %d changes took effect after their callers canceled: adjust the timeouts", hidden, unknown)
		}
	})
}

// TestNoCertificateWithoutARecord: a certificate could not be revoked without its serial number in the history.
func TestNoCertificateWithoutARecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		leader := w.waitLeader()
		k := w.pki.keeperFor(identity.Identity{Kind: identity.Host, Name: "db1"})
		own, err := k.Key()
		if err != nil {
			t.Fatal(err)
		}
		conn, err := grpc.NewClient("passthrough:///"+leader+":7401", grpc.WithContextDialer(w.net.Host("client").Dial),
			grpc.WithTransportCredentials(k.Dialer(identity.Only(identity.Node))))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		host := witnessv1.NewEnrollServiceClient(conn)
		req := &witnessv1.RenewRequest{Request: newCertRequest(t, own)}
		m, err := host.Renew(t.Context(), req)
		if err != nil || w.findAuditEvent("Renew", m.GetSerial()) == nil {
			t.Errorf("renewal: %v; in the history: %v", err, w.findAuditEvent("Renew", m.GetSerial()))
		}
		for _, id := range w.ids {
			if id != leader {
				w.stop(id)
			}
		}
		if m, err := host.Renew(t.Context(), req); err == nil {
			t.Errorf("a leader without a quorum gave certificate %s", m.GetSerial())
		}
	})
}

// TestRecordIsWhole: an audit record has the base revision and the complete accepted request.
func TestRecordIsWhole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		before := w.getPair(w.waitLeader()).GetRevision()
		if _, err := w.adminClient(w.anyFollower()).Pause(t.Context(), &witnessv1.PauseRequest{Pair: "sales"}); err != nil {
			t.Fatal(err)
		}
		if e := w.findAuditEvent("Pause", ""); e.GetBasedOn() != before {
			t.Errorf("based on %d, want %d", e.GetBasedOn(), before)
		}
		var labels []string
		for c := 'a'; c < 'a'+16; c++ {
			labels = append(labels, string(c)+strings.Repeat("k", 60)+"="+strings.Repeat("v", 60))
		}
		if _, err := w.adminClient(w.waitLeader()).SetLabels(t.Context(), &witnessv1.SetLabelsRequest{
			Pair: "sales", Labels: labels}); err != nil {
			t.Fatal(err)
		}
		e := w.findAuditEvent("SetLabels", "")
		for _, l := range labels {
			if !strings.Contains(e.GetRequest(), `"`+l+`"`) {
				t.Errorf("%d bytes of the request do not name %s", len(e.GetRequest()), l)
			}
		}
		if _, err := w.adminClient(w.waitLeader()).RemovePair(t.Context(), &witnessv1.RemovePairRequest{Pair: "sales"}); err != nil {
			t.Fatal(err)
		}
		if removed := w.findAuditEvent("RemovePair", ""); removed.GetPair() != e.GetPair() || e.GetPair() == "" {
			t.Errorf("a forming pair was removed: %v is not among its events", removed)
		}
		if _, err := w.witnessClient(w.waitLeader()).RemoveNode(t.Context(), &witnessv1.RemoveNodeRequest{Id: w.anyFollower()}); err != nil {
			t.Fatal(err)
		}
		var outcomes []string
		for _, e := range w.listEvents("") {
			if e.GetCall() == "RemoveNode" {
				outcomes = append(outcomes, e.GetOutcome())
			}
		}
		if !slices.Equal(outcomes, []string{"STARTED", "OK"}) {
			t.Errorf("a node was removed: %v", outcomes)
		}
	})
}
