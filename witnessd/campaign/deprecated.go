package campaign

import "github.com/witnessd/witnessd/witnessd/pair"

// Sight is the former name of [FleetView].
//
// Deprecated: use [FleetView].
type Sight = FleetView

// Ask is the former name of [Submit].
//
// Deprecated: use [Submit].
type Ask = Submit

// Most is the former name of [MaxRetained].
//
// Deprecated: use [MaxRetained].
const Most = MaxRetained

// Keep is the former name of [Prune].
//
// Deprecated: use [Prune].
func Keep(all []Campaign, exists func(pair.ID) bool) []Campaign { return Prune(all, exists) }

// admitUnlessDrained serves programs that were written before [Pair.Admit].
func admitUnlessDrained(c Campaign, p Pair, request pair.AdminRequest) *pair.Refusal {
	if !p.Drained || request != c.adminRequest() {
		return nil
	}
	mirror := string(p.Record.Mirror)
	return &pair.Refusal{Reason: ReasonDrained, Detail: mirror + " is drained", Do: "witnessctl host undrain " + mirror}
}
