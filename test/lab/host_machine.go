package lab

// Machine returns the host's machine. It needs [Options.Namespaces].
func (h *Host) Machine() Machine { return Machine{h.space} }

func (h *Host) hasRoot() bool { return h.space != nil && h.space.root != nil }

// Namespace returns the machine's name for `ip netns`.
func (m Machine) Namespace() string { return m.space.name }

// PowerOff removes the machine's link and kills its processes.
func (m Machine) PowerOff() error { return m.space.powerOff() }

// PowerOn gives the machine a new network stack after PowerOff, and starts nothing.
func (m Machine) PowerOn() error { return m.space.powerOn() }
