package identity

// Windows has ACLs instead of modes. The installer sets the directory's ACL.

// CheckKeyMode is a no-op on Windows.
func CheckKeyMode(string) error { return nil }

// CheckNotWritable is a no-op on Windows.
func CheckNotWritable(...string) error { return nil }
