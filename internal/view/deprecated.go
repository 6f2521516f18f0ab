package view

// WithoutRemedies returns text unchanged.
//
// Deprecated: the text of a [witnessv1.Warning] contains no remedy; use [Remarks] or [HostWarnings].
func WithoutRemedies(text string) string { return text }
