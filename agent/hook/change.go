package hook

// Name is the name of an event.
type Name string

// The events.
const (
	Primary Name = "primary" // the instance now accepts writes
	Mirror  Name = "mirror"  // the instance now replicates from its partner
	Replica Name = "replica" // the instance now replicates from the primary, but is not its mirror
	Fenced  Name = "fenced"  // the instance no longer accepts writes
	// Releasing precedes a planned role change, while the instance still accepts writes. Only hooks that list it
	// explicitly receive it.
	Releasing Name = "releasing"
)

// Seen is the observed state of an instance.
type Seen struct {
	Epoch     uint64
	Primary   bool // this host is the recorded primary of Epoch
	Serving   bool // accepts writes
	Following bool // replicates from the primary
	Replica   bool // this host is neither the primary nor the mirror of Epoch
}

// State records the events already emitted for an instance. The zero value means none.
type State struct {
	Role     string // after the last event: primary, mirror, replica or none
	Followed uint64 // the last epoch in which it was seen replicating
	// Found is the epoch in which the previous run left the instance accepting writes. It is 0 if there is none,
	// or once this run has observed whether that continues.
	Found uint64
}

// The roles that result from events.
const (
	RolePrimary = "primary"
	RoleMirror  = "mirror"
	RoleReplica = "replica"
	RoleNone    = "none"
)

// Change is an event with the roles before and after it.
type Change struct {
	Name          Name
	Role, OldRole string
}

// Begin returns the state at agent startup, so that an unchanged role emits no event. epoch and primary come from
// the epoch file; serving means that an earlier run since this boot left a write lease for the epoch.
func Begin(epoch uint64, primary, serving bool) State {
	s := State{Role: RoleNone}
	switch {
	case primary && serving:
		s.Role = RolePrimary
		s.Found = epoch
	case !primary && epoch > 0:
		s.Role = RoleMirror
		s.Followed = epoch
	}
	return s
}

// Changes compares the emitted state with the observed one, and returns the events to emit, in order.
func Changes(emitted State, now Seen) (State, []Change) {
	s := emitted
	if s.Role == "" {
		s.Role = RoleNone
	}
	if s.Found > 0 {
		if !now.Serving && now.Primary && now.Epoch == s.Found {
			return s, nil // not yet known in this run
		}
		s.Found = 0
	}
	var changes []Change
	emit := func(name Name, role string) {
		changes = append(changes, Change{Name: name, Role: role, OldRole: s.Role})
		s.Role = role
	}
	if !now.Serving && s.Role == RolePrimary {
		emit(Fenced, RoleNone)
	}
	if now.Serving && s.Role != RolePrimary {
		emit(Primary, RolePrimary)
	}
	if now.Following && !now.Primary && now.Epoch > s.Followed {
		s.Followed = now.Epoch
		if now.Replica {
			emit(Replica, RoleReplica)
		} else {
			emit(Mirror, RoleMirror)
		}
	}
	return s, changes
}
