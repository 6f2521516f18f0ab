package pair

// CheckSpec validates the specification of a new pair. It returns nil if the pair can be created.
func CheckSpec(b Create) *Refusal {
	a := b.Members[0]
	z := b.Members[1]
	switch {
	case !validName(b.Name):
		return refuse(ReasonBadSpec, "use up to 63 ASCII letters, digits, '-', '_' and '.'",
			"pair name %q is not valid", b.Name)
	case !validName(string(a.Host)) || !validName(string(z.Host)):
		return refuse(ReasonBadSpec, "specify two hosts, using `host` from each agent's configuration",
			"host names %q and %q are not both valid", a.Host, z.Host)
	case a.Host == z.Host:
		return refuse(ReasonBadSpec, "name two different hosts", "pair %s names host %s twice", b.Name, a.Host)
	case !validName(a.Instance) || !validName(z.Instance):
		return refuse(ReasonBadSpec, "use the instance names from the agents' configurations",
			"instance names %q and %q are not both valid", a.Instance, z.Instance)
	case b.Primary != a.Host && b.Primary != z.Host:
		return refuse(ReasonBadSpec, "name one of the two hosts as primary", "primary %q is neither %s nor %s",
			b.Primary, a.Host, z.Host)
	case b.Policy.Strict || b.Policy.SiteLimit != 0:
		return refuse(ReasonBadSpec, "create the pair first, then use witnessctl pair set",
			"a new pair cannot be strict or have site failover")
	case b.Mode < ModeAutomatic || b.Mode > ModeObserve:
		return refuse(ReasonBadSpec, "", "mode is not valid")
	}
	if bad := b.Policy.Validate(); len(bad) > 0 {
		return refuse(ReasonBadSpec, b.Policy.chooseRemedy(), "%s", bad[0])
	}
	return nil
}

// validName reports whether a name is short and safe to use in a shell, a file name and a table.
func validName(s string) bool {
	if s == "" || len(s) > 63 || s[0] == '.' || s[0] == '-' {
		return false
	}
	for _, c := range s {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '-', c == '_', c == '.':
		default:
			return false
		}
	}
	return true
}
