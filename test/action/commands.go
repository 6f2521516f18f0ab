package action

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

// Exit codes of witnessctl.
const exitUsage, exitRefused = 2, 3

func exitCode(err error) int {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	return 0
}

func (c *Call) wasRefused() bool { return exitCode(c.Err) == exitRefused }

// ctl returns a step that runs witnessctl. HOST is the target, and FLAGS the argument, a list of flags without dashes.
func ctl(line string) func(*Call) {
	return func(c *Call) {
		flags := ""
		if c.Arg != "" {
			flags = "--" + strings.ReplaceAll(c.Arg, ",", " --")
		}
		c.Ctl("%s", strings.NewReplacer("HOST", strings.Join(listNames(c.Site), " "), "FLAGS", flags).Replace(line))
	}
}

// undoWith is ctl for a repair, which keeps the outcome of the command itself.
func undoWith(line string) func(*Call) {
	return func(c *Call) {
		if own := *c; !c.wasRefused() {
			ctl(line)(&own)
		}
	}
}

const switchoverAims = "release|promote|epoch|commit|armed"

// Patterns for the output of witnessctl, which the operator reads.
var (
	campaignID = regexp.MustCompile(`fleet (?:wait|show) ([\w.-]*\w)`)
	tokenText  = regexp.MustCompile(`(?m)^[^\s.]+\.([^\s.]+)\.\S+$`)
)

func procedureCommands() []Action {
	return []Action{
		{
			Name: "switchover", RPCs: "Switchover", Form: "%{||=accept-warnings|=at=+2s 2s}", Aims: switchoverAims,
			Weight: 3, Start: ctl("pair switchover sales FLAGS"),
		},
		{
			Name: "switch-to", RPCs: "StartCampaign", Form: "%@replica", Aims: switchoverAims + "|expose", Weight: 2,
			Fits: hasReplicas, Start: ctl("pair switchover sales --to HOST"),
		},
		{
			Name: "force", RPCs: "ForceFailover", Aims: switchoverAims + "|withhold", Weight: 2,
			Form:  "{|power-cut@primary 1s|cut=mirror@primary 3s power-cut@primary 4s} %@mirror",
			Start: forceFailover, Loss: permitForced, Can: hasEpoch,
		},
		{
			Name: "promote", RPCs: "PromoteReplica", Aims: "promote|epoch|commit", Weight: 2, Fits: hasReplicas,
			Form:  "{|cut=replicas@both 1s} power-cut@both 5s %@replica",
			Start: forceFailover, Loss: permitForced, Can: hasEpoch,
		},
		{
			Name: "restart", RPCs: "Restart", Form: "%{|=interrupt}", Aims: switchoverAims + "|restart",
			Start: ctl("pair restart sales FLAGS"),
		},
		{
			Name: "drill", RPCs: "StartDrill", Form: "%={switchover|pull-plug}@primary", Aims: switchoverAims, Weight: 1,
			Start: ctl("pair drill sales FLAGS --confirm HOST"),
		},
		{
			Name: "stop-drill", RPCs: "StopDrill", Form: "drill={switchover|pull-plug}@primary {1s|3s} %",
			Start: ctl("pair drill sales --stop"),
		},
		{
			Name: "drain", RPCs: "StartCampaign", Aims: switchoverAims, Weight: 1,
			Form:  "%{|=release-commits}" + anyHost + "{/*| wait power-cut@last served}",
			Start: ctl("host drain HOST FLAGS"), Repair: undoWith("host undrain HOST"),
		},
		{Name: "stop-campaign", RPCs: "StartCampaign StopCampaign", Form: "%", Aims: "restart", Start: func(c *Call) {
			out := c.Ctl("fleet restart sales --wait=false")
			if id := c.findInOutput(campaignID, out); id != nil && c.Sleep(500*time.Millisecond) {
				c.Ctl("fleet stop %s", id[1])
			}
		}},
		{
			Name: "upgrade", RPCs: "Upgrade DecideUpgrade", Form: "%={continue|rollback}", Weight: 30, Calm: true,
			Aims: "check|convert/15s|confirm/20s|open/20s|rollback/20s|clone/20s",
			Fits: func(c *Config) bool { return c.nextMajor },
			Start: func(c *Call) {
				c.snapshot, c.backup = nil, ""
				if c.Ctl("pair upgrade sales --hold --to %s", newMajor); c.Err == nil {
					ctl("pair upgrade sales FLAGS")(c)
				}
			},
		},
	}
}

// findInOutput returns the submatches in the output of the last command, or nil if that has failed.
func (c *Call) findInOutput(pattern *regexp.Regexp, out string) []string {
	match := pattern.FindStringSubmatch(out)
	if c.Err != nil {
		return nil
	}
	if match == nil {
		c.Must(fmt.Errorf("%s: no %v in %q", c.Text, pattern, out))
	}
	return match
}

// hasEpoch reports whether the pair has formed. Until then there is no epoch that a command could name.
func hasEpoch(c *Call) bool { return c.Prior.GetEpoch() > 0 }

// forceFailover confirms only hosts that are really off, and keeps them off until the witness can tell them.
func forceFailover(c *Call) {
	var line strings.Builder
	fmt.Fprint(&line, "pair failover sales --to HOST --force --accept-loss FLAGS --epoch ", c.Prior.GetEpoch())
	for _, h := range without(c.resolve("both").Hosts, c.Host) {
		if h.IsOff() {
			fmt.Fprint(&line, " --host-off ", h.Name)
			release := c.holdOff(lab.Site{Hosts: []*lab.Host{h}})
			c.Defer(func() {
				c.AwaitPair("the forced failover is decided", func(p *witnessv1.Pair) bool {
					return !p.GetProcedure().GetAcceptLoss() || p.GetEpoch() > c.Prior.GetEpoch()
				})
				release()
			})
		}
	}
	ctl(line.String())(c)
}

func policyCommands() []Action {
	return []Action{
		{
			Name: "pause", RPCs: "Pause Resume", Form: "%{||=observe}{||/*}", Aims: "exposed", Weight: 4,
			Start: ctl("pair pause sales --reason maintenance FLAGS"), Repair: undoWith("pair resume sales"),
		},
		{
			Name: "set", RPCs: "SetPolicy", Weight: 1, Start: ctl("pair set sales FLAGS"),
			Form: "%={profile=lan|profile=fast|profile=default|strict|strict=false|spare-after=5s|spare-after=off|rto=1m}",
		},
		{
			Name: "configure", RPCs: "Configure", Fits: isPostgres, Start: ctl("pair configure sales FLAGS"),
			Form: "%={set=work_mem=8MB|set=max_connections=120|set=work_mem=wrong|unset=work_mem}",
		},
		{Name: "label", RPCs: "SetLabels", Form: "%", Start: ctl("pair label sales team=payroll")},
		{Name: "enroll", RPCs: "CreateToken RevokeToken Enroll", Form: "%" + anyHost, Start: func(c *Call) {
			create := func() []string { return c.findInOutput(tokenText, c.Ctl("token create --host %s", c.Host.Name)) }
			if token := create(); token != nil {
				c.Ctl("token revoke %s", token[1])
			}
			if token := create(); token != nil {
				c.runOnHost(func(ctx context.Context) error { return c.Host.Enroll(ctx, token[0]) })
			}
		}},
		{Name: "renew", RPCs: "Renew", Form: "%" + anyHost, Uses: partProcess, Start: func(c *Call) {
			c.Host.KeepDown()
			c.Host.RestartAgent()
			c.Must(c.Host.AgeCertificate())
			c.Host.LetStart()
		}},
	}
}

// runOnHost is Ctl for a command on the target.
func (c *Call) runOnHost(command func(context.Context) error) {
	ctx, cancel := context.WithTimeout(c.Ctx, commandTimeout/2)
	defer cancel()
	err := errors.New("the host is off")
	if !c.Host.IsOff() {
		c.Yield(func() { err = command(ctx) })
	}
	c.Err = err
	c.Logf("%s: error: %v", c.Text, err)
}

func memberCommands() []Action {
	addSpare := undoWith("replica add sales --host HOST=db --spare --delay 0")
	return []Action{
		{
			Name: "reclone", RPCs: "Reclone", Form: "%" + anyStandby, Aims: "expose|clone|arm",
			Can: func(c *Call) bool { return c.wasCalm || !c.hasRun("revert") }, // it might give up the only copy
			Start: func(c *Call) {
				wiped := setback{host: c.Host.Name, at: time.Now()}
				c.setbacks = append(c.setbacks, wiped)
				if ctl("pair reclone sales HOST")(c); c.wasRefused() {
					c.setbacks = slices.DeleteFunc(c.setbacks, func(s setback) bool { return s == wiped })
				}
			},
		},
		{Name: "cancel", RPCs: "CancelOperation", Form: "reclone@mirror {300ms|1s} %", Start: ctl("pair cancel sales")},
		{
			Name: "exchange", RPCs: "ReplaceMirror", Form: "%@replica", Aims: "expose|exposed|armed", Weight: 2,
			Fits: hasReplicas, Start: ctl("pair replace-mirror sales --host HOST"),
		},
		{
			Name: "delay-replica", RPCs: "SetReplica", Form: "%@replica/*", Fits: hasReplicas,
			Start: ctl("replica add sales --host HOST=db --spare=false --delay 8s"), Repair: addSpare,
		},
		{
			Name: "remove-replica", RPCs: "RemoveReplica SetReplica", Form: "%@replica/*", Fits: hasReplicas,
			Start: ctl("replica remove sales --host HOST"), Repair: addSpare,
		},
		{
			Name: "recreate", RPCs: "RemovePair CreatePair", Form: "%/*", Aims: "unmanage", Calm: true, Repair: createPair,
			Start: func(c *Call) {
				c.snapshot, c.backup = nil, ""
				c.ReadEvents()
				c.Ctl("pair remove sales --expect-epoch %d", c.Prior.GetEpoch())
			},
		},
	}
}

func createPair(c *Call) {
	c.Ctl("pair create sales --host %s=db --host %s=db", c.Seen().GetPrimary(), c.Seen().GetMirror())
}

func witnessCommands() []Action {
	isAlone := func(c *Call) bool { // The manual changes one thing about the witness at a time.
		return !slices.ContainsFunc(c.listActive(), func(other *Call) bool {
			return strings.Contains(other.RPCs, "AddNode") || other.Kind == Command && other.Loss != nil ||
				other.Name == "recreate"
		})
	}
	// A second restore within a minute would need --generation.
	canRestore := func(c *Call) bool { return isAlone(c) && c.backup != "" && !c.hasRun("restore", "adopt") }
	return []Action{
		{Name: "transfer", RPCs: "TransferLeadership", Form: "%@follower", Start: ctl("node transfer --to HOST")},
		{
			Name: "replace-node", RPCs: "RemoveNode AddNode", Form: "%@{leader|follower}/*", Can: isAlone,
			Start: replaceNode,
		},
		{Name: "backup", RPCs: "Snapshot", Start: func(c *Call) {
			path := filepath.Join(c.dir, "witness.backup")
			if c.Ctl("snapshot %s", path); c.Err == nil {
				c.backup = path
			}
		}},
		{
			Name: "restore", RPCs: "AddNode", Before: "backup wait 1s", Form: "%/*", Weight: 1, Can: canRestore,
			Start: restoreWitness,
		},
		{
			Name: "adopt", RPCs: "AdoptPair AddNode", Before: "backup wait 1s", Form: "%" + anyStandby, Calm: true,
			Can: canRestore,
			Start: func(c *Call) {
				c.snapshot = nil
				c.Defer(c.holdOff(c.Site))
				c.Must(c.Host.DeleteEpochFile())
				c.Defer(func() { undoWith("pair adopt sales --host HOST")(c) }) // An election discards the waiver.
				restoreWitness(c)
				c.Retry("the host is given up", func() error { ctl("pair adopt sales --host HOST")(c); return c.Err })
			},
		},
		{
			Name: "break-glass", Form: "%@{primary|mirror|mirror} {5s|9s}", Uses: "glass", Weight: 1, Can: isAlone,
			Start: breakGlass, Loss: permitBreakGlass,
		},
		{Name: "rolling-upgrade", Form: "% {0s|3s}", Weight: 1, Start: upgradeInTurn},
	}
}

// replaceNode removes a node. Its repair adds an empty one, unless the removal has failed.
func replaceNode(c *Call) {
	n := c.Nodes[0]
	c.Ctl("node remove %s", n.ID)
	c.Defer(func() {
		var out string
		c.Retry("the witness responds", func() error { out = c.Ctl("status --json"); return c.Err })
		if !strings.Contains(out, n.Raft) {
			release := c.holdOff(c.Site)
			c.Must(n.Empty())
			release()
			addNode(c, n)
		}
	})
}

func addNode(c *Call, n *lab.Node) {
	c.Retry(n.ID+" is added", func() error {
		switch out := c.Ctl("node add %s --raft %s --api %s", n.ID, n.Raft, n.API); {
		case strings.Contains(out, "upgrade witnessd on "+n.ID):
			upgradeNode(c, n)
		case c.wasRefused(): // It may be a member by now.
			c.Ctl("node add %s --raft %s --api %s --moved", n.ID, n.Raft, n.API)
		}
		return c.Err
	})
}

// restoreWitness restores the last backup on one node. Its repair adds the others.
func restoreWitness(c *Call) {
	if _, c.Err = c.Clients.ReadEvents(c.Ctx); c.Err != nil {
		return // the checker needs the events that a restore would delete
	}
	nodes := c.Lab.Nodes
	defer c.holdOff(lab.Site{Nodes: nodes})()
	c.Must(nodes[0].Restore(c.backup), nodes[1].Empty(), nodes[2].Empty())
	c.Defer(func() { addNode(c, nodes[1]); addNode(c, nodes[2]) })
}

// breakGlass loses all other machines. The hosts stay off until the witness has recorded what the survivor did.
func breakGlass(c *Call) {
	others := lab.Site{Hosts: without(c.Lab.Pair.AllHosts(), c.Host)}
	bootNodes, bootHosts := c.holdOff(lab.Site{Nodes: c.Lab.Nodes}), c.holdOff(others)
	c.Defer(func() {
		bootNodes()
		c.AwaitPair("the witness knows the survivor's epoch", func(p *witnessv1.Pair) bool {
			h, _ := sample{Pair: p}.findHost(c.Host.Name)
			return h.GetFresh() && h.GetReport().GetEpoch() <= p.GetEpoch()
		})
		if c.recordErasedTurn(); c.Ctx.Err() == nil {
			bootHosts()
		}
	})
	off := slices.DeleteFunc(listNames(others), func(name string) bool {
		replica := FindReplica(c.Prior, name)
		return replica != nil && !replica.GetReplica().GetSpare()
	})
	c.Sleep(stablePeriod) // it is refused while the others may still answer
	c.runOnHost(func(ctx context.Context) error { return c.Host.BreakGlass(ctx, off...) })
}

// recordErasedTurn tells the checker of a break glass that no event shows, because the host was reverted before the
// witness could record it. The other hosts are still off, so none has accepted writes meanwhile.
func (c *Call) recordErasedTurn() {
	if c.wasGlassRefused() || !slices.ContainsFunc(c.calls, func(other *Call) bool {
		return other.reverted != nil && other.Host == c.Host && other.began.After(c.began) &&
			other.reverted.snapshot.began.Before(c.returned)
	}) {
		return
	}
	c.Retry("the history is read", func() error { _, err := c.Clients.ReadEvents(c.Ctx); return err })
	c.Clients.Record(func(h *check.History) {
		if known := h.Primaries[len(h.Primaries)-1]; known != c.Host.Name {
			h.Primaries = append(h.Primaries, c.Host.Name, known)
		}
	})
}

// wasGlassRefused reads the message, because the exit code does not tell a refusal from a failure after which the host
// still opens.
func (c *Call) wasGlassRefused() bool {
	return c.Err != nil && strings.Contains(c.Err.Error(), "break glass refused")
}

// upgradeInTurn installs the release under test on each node and host, and restarts those that are running. The
// argument is the time between two machines.
func upgradeInTurn(c *Call) {
	interval, err := time.ParseDuration(c.Arg)
	if err != nil {
		interval = time.Second
	}
	for _, n := range c.Lab.Nodes {
		upgradeNode(c, n)
		c.Sleep(interval)
	}
	for _, h := range c.resolve("replicas,mirror,primary").Hosts {
		if c.Lab.SetPrograms(h.Name, ""); c.isFree(h.Name, partProcess) {
			h.RestartAgent()
		}
		c.Sleep(interval)
	}
}

func upgradeNode(c *Call, n *lab.Node) {
	if c.Lab.SetPrograms(n.ID, ""); c.isFree(n.ID, partProcess) {
		n.Stop()
		c.Must(n.Start())
	}
}
