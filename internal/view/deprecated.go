package view

import (
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// Emptied tells whether hosts may be rebooted, as far as their pairs show it.
//
// Deprecated: it knows nothing of the witness's quorum. Use [RebootRisks] and [View.Reboot].
func (v View) Emptied(hosts []string, pairs []*witnessv1.Pair) (text string, safe bool) {
	lost := &witnessv1.ListPredictionsResponse{}
	for _, p := range pairs {
		prediction := &witnessv1.Prediction{Pair: p.GetName(), Detail: StateOf(p).Note}
		if Serves(p) && foregroundProcedure(p) == nil && p.GetDrill() == nil {
			prediction.Fate = witnessv1.Fate_FATE_SERVES
		}
		lost.Pairs = append(lost.Pairs, prediction)
	}
	risks := RebootRisks(hosts, pairs, lost)
	return v.Reboot(hosts, pairs, risks), len(risks) == 0
}
