package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// RebootRisks lists the reasons not to reboot hosts, given all pairs and the predictions for losing those hosts.
// It is empty if all their pairs would stay up and the witness would keep its quorum.
func RebootRisks(hosts []string, pairs []*witnessv1.Pair, lost *witnessv1.ListPredictionsResponse) []string {
	var primaries, risks []string
	if lost.GetVotersLeft() < lost.GetVotersNeeded() {
		risks = append(risks, fmt.Sprintf("the witness would lose its quorum (%d voting nodes left, %d needed)",
			lost.GetVotersLeft(), lost.GetVotersNeeded()))
	}
	predictions := make(map[string]*witnessv1.Prediction, len(lost.GetPairs()))
	for _, p := range lost.GetPairs() {
		predictions[p.GetPair()] = p
	}
	for _, p := range pairs {
		switch prediction := predictions[p.GetName()]; {
		case slices.Contains(hosts, p.GetPrimary()):
			primaries = append(primaries, p.GetName()+" on "+p.GetPrimary())
		case (slices.Contains(hosts, p.GetMirror()) || hasReplicaOn(p, hosts)) &&
			prediction.GetFate() != witnessv1.Fate_FATE_SERVES:
			risks = append(risks, fmt.Sprintf("%s may stop serving (%s)", p.GetName(),
				cmp.Or(prediction.GetDetail(), "it has just changed")))
		}
	}
	if len(primaries) > 0 {
		risks = slices.Insert(risks, 0, "there are still primaries: "+joinLimited(primaries, maxListed))
	}
	return risks
}

// Reboot shows whether hosts can be rebooted, given the result of [RebootRisks].
func (v View) Reboot(hosts []string, pairs []*witnessv1.Pair, risks []string) string {
	where := joinLimited(hosts, maxListed)
	if len(risks) > 0 {
		return v.renderParagraph("do NOT reboot "+where+": "+joinLimited(risks, maxListed), "", table.Bad) +
			v.warnOfGateSessions(hosts, pairs) + v.stillDrained(hosts, pairs)
	}
	mirrored := slices.DeleteFunc(slices.Clone(pairs), func(p *witnessv1.Pair) bool {
		return !slices.Contains(hosts, p.GetMirror())
	})
	text := "a reboot of " + where + " is safe: no primary is there, and every pair would keep serving" +
		drainCost(mirrored) + replicaDrainCost(hosts, pairs)
	undrain := "afterwards: witnessctl host undrain " + strings.Join(hosts[:min(len(hosts), 3)], " ")
	return v.renderParagraph(text, "", table.Good) + v.warnOfGateSessions(hosts, pairs) +
		v.renderParagraph(undrain, "", table.Plain)
}

// stillDrained names the hosts that stay drained although a reboot is not safe, or returns "".
func (v View) stillDrained(hosts []string, pairs []*witnessv1.Pair) string {
	var names []string
	for _, h := range HostsOf(pairs, nil) {
		if h.Drained != "" && slices.Contains(hosts, h.Name) {
			names = append(names, h.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	verb := " stays"
	if len(names) > 1 {
		verb = " stay"
	}
	return v.renderParagraph(joinLimited(names, maxListed)+verb+" drained until you run witnessctl host undrain", "",
		table.Warn)
}
