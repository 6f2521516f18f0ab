// Package action defines what can happen to a pair on real servers, draws plans from a seed, and runs them.
//
// A plan is one line of steps, each of the form NAME[=ARGUMENT][@TARGET][/DURATION]:
//
//	+power hold-replay@mirror 2s switchover at=promote power-cut@primary,leader/3s 5s
//
// Names that begin with + describe the lab, and a duration by itself is a pause. A command runs in the background. An
// action is repaired after its duration, or else by the next repair or settle; every plan ends with a settle.
//
// # Damaged standbys
//
// A seed of the kind damage harms the mirror's files, rows, schema or accounts, or changes one host's setting. If the
// pair is then ready for 5 s, the lab cuts the primary's power. The checker requires:
//
//   - The workload goes on with every acknowledged row, and both copies end the same. Only a new warning that names the
//     cause beforehand excuses a failure, and only a critical one excuses a lost commit.
//   - A pair that stays not ready has a warning with the cause and a remedy, and becomes ready after that remedy.
//   - Each host is cloned automatically at most once, and never for a setting.
//
// Three kinds of damage are exempt from the first rule, because only a full read can find them: rows changed with the
// binlog off, a garbled page in the middle of a table, and files changed under a running server. No path, address or
// command is drawn as a setting, and nothing reads template0 or MariaDB's sys schema.
//
// # Surroundings
//
// A seed impairs one thing that nodes and agents depend on, and then cuts the power of the leader and the primary
// together. Writes must resume within the lease plus 5 s. A slow disk adds 80 times its delay, up to 30 s. These faults
// must be survived: dead or slow name servers, a blocked log, an fsync delay of up to 250 ms, a clock that is wrong by
// up to a day, and a bad certificate renewal without a restart. A worse fault excuses a late failover only if the
// witness had named the machine and the cause. Nothing excuses a lost commit.
//
// The fsync delay uses seccomp and needs Linux 5.19. A wrong clock needs a special build, so it is inconclusive with
// other programs. Databases replicate by address.
//
// # Busy and sick hosts
//
// With +hardware, each host has a cgroup and an emulated disk of 3,000 IOPS. These plans need a quiet machine, because
// a starved emulation is a sick disk. They do not cover memory pressure, a hypervisor's steal time, or separate disks
// for the WAL or a tablespace.
package action

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/check"
)

// Kind is how an action is run and drawn.
type Kind string

// The kinds of actions.
const (
	Feature Kind = "feature" // of the lab
	Fault   Kind = "fault"
	Command Kind = "command" // of an operator; it may be refused
	State   Kind = "state"   // a setting or a condition of PostgreSQL that nobody repairs
	Damage  Kind = "damage"  // to a standby's copy, or a setting of one host; prove-standby judges it
	Control Kind = "control" // waits or asserts, and changes nothing

	Surroundings Kind = "surroundings" // a fault of what nodes and agents depend on; prove-failover judges it
	Load         Kind = "load"         // heavy work for a healthy host; prove-no-alarm judges it
	Sick         Kind = "sick"         // a host delivers far less than it should; prove-sick judges it
)

// Action is a fault, an operator's command, or another word of a plan.
type Action struct {
	Name string
	Kind Kind
	RPCs string // the changing ones that it causes, separated by spaces

	// Fits reports whether the lab has what it needs, and Can whether it may start now; nil: always.
	Fits func(*Config) bool
	Can  func(*Call) bool
	// Calm requires a ready pair with nothing else going on, because a stale view would make it destroy data.
	Calm bool
	// Uses names a part of its machines, which must be running and not used by another action.
	Uses string

	Setup         func(c *Config, arg string) // before the lab starts
	Start, Repair func(*Call)
	// Loss returns what the guarantees allow it to lose. It is called after the run; nil: nothing.
	Loss func(*Call) []check.Permit

	// Form is the steps that the generator draws, and Before those that come first in their round. In both, {a|b} is
	// a choice, /* a random duration, and % the name.
	Form, Before string
	Aims         string // the arguments of at= that may follow it, as a choice
	Weight       int    // how many more tickets it has in a draw

	Excuse string // a regular expression for the reasons with which a pair in this state may be not ready
	Stops  bool   // the state blocks writes by design
}

// catalog cannot have an initializer, because some actions play others.
var catalog struct {
	once sync.Once
	list []Action
}

func loadCatalog() []Action {
	catalog.once.Do(func() { catalog.list = slices.Clip(buildCatalog()) })
	return catalog.list
}

// All returns every action.
func All() []Action { return slices.Clone(loadCatalog()) }

func buildCatalog() (all []Action) {
	add := func(kind Kind, lists ...[]Action) {
		for _, a := range slices.Concat(lists...) {
			a.Kind = kind
			all = append(all, a)
		}
	}
	add(Feature, features())
	add(Fault, powerFaults(), processFaults(), networkFaults(), machineFaults())
	add(Command, procedureCommands(), policyCommands(), memberCommands(), witnessCommands())
	add(State, setupStates(), fileStates(), leftoverStates(), liveStates(), subscriptionStates())
	add(Damage, damages())
	add(Surroundings, impairments())
	add(Load, loads())
	add(Sick, sicknesses())
	add(Control, controls())
	return all
}

// Step is one word of a plan.
type Step struct {
	Action
	Text, Arg, Target string
	Lasts             time.Duration // 0: until the next repair
}

// Parse reads a plan, which may also use the caller's own actions.
func Parse(plan string, own ...Action) ([]Step, error) {
	var steps []Step
	known := append(loadCatalog(), own...)
	for word := range strings.FieldsSeq(plan) {
		s := Step{Text: word}
		if _, err := time.ParseDuration(word); err == nil {
			word = "sleep/" + word
		}
		word, lasts, timed := strings.Cut(word, "/")
		word, s.Target, _ = strings.Cut(word, "@")
		word, s.Arg, _ = strings.Cut(word, "=")
		i := slices.IndexFunc(known, func(a Action) bool { return a.Name == word })
		if i < 0 {
			return nil, fmt.Errorf("step %s: unknown action %q", s.Text, word)
		}
		if s.Action = known[i]; timed {
			var err error
			if s.Lasts, err = time.ParseDuration(lasts); err != nil {
				return nil, fmt.Errorf("step %s: %w", s.Text, err)
			}
		}
		steps = append(steps, s)
	}
	return steps, nil
}
