package action

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/test/lab"
)

// Targets lists what a step can name, besides a host. Roles are those that the witness has last reported.
const Targets = pairTargets + " " + replicaTargets + " " + siteTargets

const (
	// a and b began as the primary and the mirror, and last is the target of the previous action.
	pairTargets    = "primary mirror both hosts a b last snapshot leader follower followers nodes all w1 w2 w3"
	replicaTargets = "replica replicas" // the last one, and all
	siteTargets    = "site other-site north south"
)

func (c *Config) hasTarget(name string) bool {
	isIn := func(list string) bool { return slices.Contains(strings.Fields(list), name) }
	return name == "" || isIn(pairTargets) || isIn(replicaTargets) && hasReplicas(c) || isIn(siteTargets) && hasSites(c) ||
		slices.ContainsFunc(c.Hosts, func(h lab.HostSpec) bool { return h.Name == name })
}

var (
	targetForm = regexp.MustCompile(`%\S*@\S*`) // an action's own step in its Form, if that has a target
	nodeTarget = regexp.MustCompile(`leader|follower|nodes|^w\d$`)
)

// checkTargets rejects a step that would affect nothing, and so would always pass.
func (c *Config) checkTargets(s Step) error {
	form := targetForm.FindString(s.Form)
	for name := range strings.SplitSeq(s.Target, ",") {
		switch {
		case !c.hasTarget(name):
			return fmt.Errorf("the lab has no target %q", name)
		case form != "" && name == "":
			return errors.New("it needs a target, such as @primary")
		case form != "" && nodeTarget.MatchString(name) && !nodeTarget.MatchString(form):
			return errors.New("its target must be a database host")
		}
	}
	return nil
}

// resolve returns the machines of a list of targets.
func (r *Run) resolve(targets string) (all lab.Site) {
	p, nodes := r.Seen(), r.Lab.Nodes
	primary, mirror := r.Lab.Host(p.GetPrimary()), r.Lab.Host(p.GetMirror())
	replicas := without(r.Lab.Pair.AllHosts(), primary, mirror)
	leader := max(0, slices.IndexFunc(nodes, func(n *lab.Node) bool { return n.ID == p.GetAsOf().GetLeader() }))
	hosts := func(list ...*lab.Host) lab.Site { return lab.Site{Hosts: without(list, nil)} }
	named := map[string]lab.Site{
		"primary": hosts(primary), "mirror": hosts(mirror), "both": hosts(primary, mirror),
		"hosts": hosts(r.Lab.Pair.AllHosts()...), "a": hosts(r.Lab.Pair.Hosts[0]), "b": hosts(r.Lab.Pair.Hosts[1]),
		"replicas": hosts(replicas...), "replica": hosts(replicas[max(0, len(replicas)-1):]...),
		"leader": {Nodes: nodes[leader:][:1]}, "follower": {Nodes: without(nodes, nodes[leader])[:1]},
		"followers": {Nodes: without(nodes, nodes[leader])},
		"nodes":     {Nodes: nodes}, "all": {Nodes: nodes, Hosts: r.Lab.Pair.AllHosts()},
		"w1": {Nodes: nodes[:1]}, "w2": {Nodes: nodes[1:2]}, "w3": {Nodes: nodes[2:3]},
		"north": r.Lab.Sites["north"], "south": r.Lab.Sites["south"], "site": r.Lab.Sites[primary.Made.Site],
		"other-site": r.Lab.Sites[map[string]string{"north": "south", "south": "north"}[primary.Made.Site]],
	}
	if n := len(r.calls); n > 0 {
		named["last"] = r.calls[n-1].Site
	}
	if r.snapshot != nil {
		named["snapshot"] = r.snapshot.Site
	}
	for name := range strings.SplitSeq(targets, ",") {
		one, ok := named[name]
		if !ok {
			one = hosts(r.Lab.Host(name))
		}
		all.Hosts = append(all.Hosts, without(one.Hosts, all.Hosts...)...)
		all.Nodes = append(all.Nodes, without(one.Nodes, all.Nodes...)...)
	}
	return all
}

func without[T comparable](list []T, unwanted ...T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return slices.Contains(unwanted, v) })
}

func listNames(s lab.Site) (names []string) {
	for _, h := range s.Hosts {
		names = append(names, h.Name)
	}
	for _, n := range s.Nodes {
		names = append(names, n.ID)
	}
	return names
}

// isFree reports whether a machine is running, and no action uses that part of it.
func (r *Run) isFree(name, part string) bool {
	return r.heldOff[name] == 0 && !slices.ContainsFunc(r.listActive(), func(c *Call) bool {
		return c.Uses == part && slices.Contains(listNames(c.Site), name)
	})
}
