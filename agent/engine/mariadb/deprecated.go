package mariadb

// Vacant is the former name of [CheckEmpty].
//
// Deprecated: use [CheckEmpty].
func Vacant(c Config) error { return CheckEmpty(c) }
