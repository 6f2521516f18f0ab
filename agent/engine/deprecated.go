package engine

// Mended is the former name of [Fix].
//
// Deprecated: use [Fix].
type Mended = Fix

// Act is the former name of [Action].
//
// Deprecated: use [Action].
type Act = Action

// Keyholder is the former name of [PasswordProvider].
//
// Deprecated: use [PasswordProvider].
type Keyholder = PasswordProvider

// MirrorSeen is the former name of [MirrorStatus].
//
// Deprecated: use [MirrorStatus].
type MirrorSeen = MirrorStatus

// StallShown is the former name of [StallThreshold].
//
// Deprecated: use [StallThreshold].
const StallShown = StallThreshold

// AnyHost is the former name of [IsWildcardHost].
//
// Deprecated: use [IsWildcardHost].
func AnyHost(host string) bool { return IsWildcardHost(host) }
