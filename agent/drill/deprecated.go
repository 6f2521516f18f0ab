package drill

// Take is the former name of [Part.SetOrder].
//
// Deprecated: use [Part.SetOrder].
func (p *Part) Take(o Order, hosts map[string]string) { p.SetOrder(o, hosts) }

// Say is the former name of [Part.State].
//
// Deprecated: use [Part.State].
func (p *Part) Say() State { return p.State() }
