package identity

// Private is the former name of [CheckKeyMode].
//
// Deprecated: use [CheckKeyMode].
func Private(path string) error { return CheckKeyMode(path) }

// Closed is the former name of [CheckNotWritable].
//
// Deprecated: use [CheckNotWritable].
func Closed(files ...string) error { return CheckNotWritable(files...) }
