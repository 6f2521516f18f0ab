package witnessd

// CheckAtRest is the former name of [Config.CheckPermissions].
//
// Deprecated: use [Config.CheckPermissions].
func (c Config) CheckAtRest() error { return c.CheckPermissions() }
