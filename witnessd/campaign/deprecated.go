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
