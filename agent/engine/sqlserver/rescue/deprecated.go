package rescue

// Stand is the former name of [WitnessKind].
//
// Deprecated: use [WitnessKind].
type Stand = WitnessKind

// StandHome is the former name of [WitnessPreferred].
//
// Deprecated: use [WitnessPreferred].
const StandHome = WitnessPreferred

// StandOff is the former name of [WitnessRemoved].
//
// Deprecated: use [WitnessRemoved].
const StandOff = WitnessRemoved

// StandSpare is the former name of [WitnessSpare].
//
// Deprecated: use [WitnessSpare].
const StandSpare = WitnessSpare

// StandHand is the former name of [WitnessManual].
//
// Deprecated: use [WitnessManual].
const StandHand = WitnessManual
