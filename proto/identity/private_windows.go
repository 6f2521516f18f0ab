package identity

// Windows has access lists instead of modes; the installer sets that of the directory.

// CheckKeyMode finds nothing here.
func CheckKeyMode(string) error { return nil }

// CheckNotWritable finds nothing here.
func CheckNotWritable(...string) error { return nil }
