package doctor

import "github.com/witnessd/witnessd/agent/engine"

// Mended is the former name of [FixFindings].
//
// Deprecated: use [FixFindings].
func Mended(instance string, all []engine.Fix, dry bool) []Finding {
	return FixFindings(instance, all, dry)
}
