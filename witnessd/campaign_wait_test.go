package witnessd_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

func TestWaitingDrainNamesItsCause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		w.createSales(w.waitLeader())
		primary := w.startAgent("a", "n1")
		w.startAgent("b", "n1")
		primary.updateReport(func(r *witnessv1.PairReport) {
			r.LocalData = &witnessv1.LocalData{Tables: []string{"shop.public.cart"}}
		})
		w.untilArmed()
		time.Sleep(time.Second)
		admin := w.adminClient("n1")
		started, err := admin.StartCampaign(t.Context(), &witnessv1.StartCampaignRequest{Order: orderDrain("host=a")})
		if err != nil {
			t.Fatal(err)
		}
		id := started.GetCampaign().GetId()
		stream, err := admin.WatchCampaign(t.Context(), &witnessv1.WatchCampaignRequest{Campaign: id})
		if err != nil {
			t.Fatal(err)
		}
		first, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		step := first.GetCampaign().GetSteps()[0]
		hasRemedy := strings.Contains(step.GetDo(), "--accept-discard") && strings.Contains(step.GetDo(), "fleet stop "+id)
		if !strings.Contains(step.GetDetail(), "shop.public.cart") || !hasRemedy {
			t.Errorf("step %v", step)
		}
	})
}
