package protocol

import (
	"testing"
	"time"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestSitePredictionWithoutMirror(t *testing.T) {
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit, SpareAfter: pair.SpareOff}, []scenario{
		{"the loss of the primary alone moves the pair to the other site", func(t *testing.T, w *world) {
			w.powerOffHosts("b", "c")
			w.run(10 * time.Second)
			before, at := w.record, w.now
			p := pair.Predict(before, w.leader.watch, w.witnessNow(), pair.Lost{Hosts: map[pair.HostID]bool{"a": true}})
			if p.Fate != pair.FateMoves {
				t.Errorf("predicted %+v, want a site failover", p)
			}
			if next := pair.PredictNextFault(before, w.leader.watch, w.witnessNow()); next.Fate != pair.FateDown {
				t.Errorf("the exposed pair counts as protected: %+v", next)
			}
			w.powerOffHosts("a")
			w.run(time.Minute)
			w.checkPrediction(before, p, at)
		}},
	})
}

func TestPredictionWithDrainedSiteStandby(t *testing.T) {
	runSiteScenarios(t, pair.Protection{SiteLimit: siteLimit}, []scenario{
		{"it still keeps the primary open without the witness", func(t *testing.T, w *world) {
			w.drain(t, string(w.record.SiteStandby))
			w.run(5 * time.Second)
			p := pair.Predict(w.record, w.leader.watch, w.witnessNow(), pair.Lost{Witness: true})
			if p.Fate != pair.FateServes {
				t.Errorf("predicted %+v, want no outage", p)
			}
			w.loseWitness()
			w.run(time.Minute)
			w.servedBy(t, "a", w.now-time.Second, time.Second)
		}},
	})
}
