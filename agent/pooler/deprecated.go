package pooler

// Place is the former name of [ConsoleAddress].
//
// Deprecated: use [ConsoleAddress].
func Place(console string) string { return ConsoleAddress(console) }
