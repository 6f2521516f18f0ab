package hook

import (
	"fmt"
	"strings"
	"testing"
)

// TestChanges checks the events emitted for sequences of observations.
func TestChanges(t *testing.T) {
	serving := func(epoch uint64) Seen { return Seen{Epoch: epoch, Primary: true, Serving: true} }
	shut := func(epoch uint64) Seen { return Seen{Epoch: epoch, Primary: true} }
	follows := func(epoch uint64) Seen { return Seen{Epoch: epoch, Following: true} }
	alone := func(epoch uint64) Seen { return Seen{Epoch: epoch} }
	tests := []struct {
		name  string
		start State
		seen  []Seen
		want  string
	}{
		{"a new pair's primary", Begin(0, false, false), []Seen{alone(0), shut(1), serving(1), serving(1)}, "none>primary"},
		{"a new pair's mirror", Begin(0, false, false), []Seen{alone(0), alone(1), follows(1), follows(1)}, "none>mirror"},
		{"nothing known at all", State{}, []Seen{serving(1), shut(1)}, "none>primary primary>fenced"},
		{"promoted", Begin(4, false, false), []Seen{follows(4), alone(4), shut(5), serving(5)}, "mirror>primary"},
		{"fenced, then mirror", Begin(4, true, true), []Seen{serving(4), shut(4), alone(5), follows(5)},
			"primary>fenced none>mirror"},
		{"directly from primary to mirror", Begin(4, true, true), []Seen{serving(4), follows(5)},
			"primary>fenced none>mirror"},
		{"directly from mirror to primary", Begin(4, false, false), []Seen{follows(4), serving(5)}, "mirror>primary"},
		{"fenced and opened again", Begin(4, true, true), []Seen{serving(4), shut(4), serving(4)},
			"primary>fenced none>primary"},
		{"a flapping receiver", Begin(4, false, false), []Seen{follows(4), alone(4), follows(4)}, ""},
		{"another primary, same mirror", Begin(4, false, false), []Seen{follows(4), follows(5)}, "mirror>mirror"},
		{"a new epoch on a writable primary", Begin(4, true, true), []Seen{serving(4), serving(5)}, ""},
		{"an agent's restart", Begin(4, true, true), []Seen{shut(4), shut(4), serving(4)}, ""},
		{"an agent's restart, too late", Begin(4, true, true), []Seen{shut(4), alone(5), follows(5)},
			"primary>fenced none>mirror"},
		{"an agent's restart, reinstated", Begin(4, true, true), []Seen{shut(4), shut(5), serving(5)},
			"primary>fenced none>primary"},
		{"a host's restart as primary", Begin(4, true, false), []Seen{shut(4), serving(4)}, "none>primary"},
		{"a mirror's agent restarts", Begin(4, false, false), []Seen{alone(4), follows(4)}, ""},
		{"a mirror's agent restarts into a new epoch", Begin(4, false, false), []Seen{alone(4), follows(5)}, "mirror>mirror"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := tt.start
			var emitted []string
			for _, seen := range tt.seen {
				var changes []Change
				s, changes = Changes(s, seen)
				for _, c := range changes {
					emitted = append(emitted, fmt.Sprintf("%s>%s", c.OldRole, c.Name))
					if want := map[Name]string{Primary: RolePrimary, Mirror: RoleMirror, Fenced: RoleNone}[c.Name]; c.Role != want {
						t.Errorf("after %s the role is %s", c.Name, c.Role)
					}
				}
			}
			if got := strings.Join(emitted, " "); got != tt.want {
				t.Errorf("emitted %q, want %q", got, tt.want)
			}
		})
	}
}

func TestMirrorAndReplicaChangePlaces(t *testing.T) {
	state := Begin(1, false, false)
	for n, want := range []Change{{Replica, RoleReplica, RoleMirror}, {Mirror, RoleMirror, RoleReplica}} {
		var got []Change
		state, got = Changes(state, Seen{Epoch: uint64(n + 2), Following: true, Replica: want.Name == Replica})
		if len(got) != 1 || got[0] != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
