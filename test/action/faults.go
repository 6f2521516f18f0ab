package action

import (
	"context"
	"runtime"
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// The values of Action.Uses.
const (
	partProcess, partLink, partDisk = "process", "link", "disk"
	partReplay, partClock, partCPU  = "replay", "clock", "cpu"
)

const (
	anyHost      = "@{primary|primary|mirror|replica}"
	anyStandby   = "@{mirror|mirror|replica}"
	failoverAims = "promote|epoch|commit|commit|exposed|armed"
	// writebackDelay is for how long Linux may keep a page that was not synced.
	writebackDelay = 35 * time.Second
)

func powerFaults() []Action {
	return []Action{
		{
			Name: "power-cut", Aims: failoverAims, Weight: 9,
			Form: "%@{primary|primary|primary|mirror|mirror|replica|both|hosts|all|leader|follower|nodes|primary,leader|" +
				"mirror,nodes|site|site|other-site}/*",
			Start: func(c *Call) {
				claim := c.findClaim()
				if c.Defer(c.holdOff(c.Site)); claim != nil {
					claim.From, c.claim = time.Now(), claim
				}
			},
		},
		{Name: "shut-down", Form: "%" + anyHost + "/*", Uses: partProcess, Start: func(c *Call) {
			ctx, cancel := context.WithTimeout(c.Ctx, 15*time.Second)
			defer cancel()
			if err := c.Host.ShutDown(ctx); err != nil { // the power was cut instead
				c.recordPowerLoss(c.Host)
			}
			c.Defer(c.holdOff(c.Site))
		}},
		{Name: "snapshot", Fits: hasMachineDisks, Start: func(c *Call) { c.Must(c.Host.Snapshot()); c.snapshot = c }},
		{
			Name: "revert", Before: "snapshot" + anyHost + " 7s", Form: "%@snapshot/{100ms|1s|4s}", Aims: failoverAims,
			Weight: 5, Fits: hasMachineDisks, Start: revertHost, Loss: permitRevert,
			Can: func(c *Call) bool { return c.snapshot != nil && c.snapshot.Host == c.Host },
		},
		{
			Name: "wipe", Form: "%" + anyStandby, Aims: "exposed|armed", Calm: true,
			Fits:  func(c *Config) bool { return isSQL(c) && c.WalMB == 0 && !c.nextMajor },
			Start: func(c *Call) { c.wipe(c.Host) },
		},
		{Name: "reuse-pid", Form: "%" + anyHost, Fits: isPostgres, Uses: partProcess, Start: func(c *Call) {
			defer c.holdOff(c.Site)()
			_, err := c.Host.ReusePID() // the process ends with the lab
			c.Must(err)
		}},
	}
}

// wipe deletes a host's database during a reboot.
func (r *Run) wipe(h *lab.Host) {
	defer r.holdOff(lab.Site{Hosts: []*lab.Host{h}})()
	r.Must(h.Wipe())
	r.setbacks = append(r.setbacks, setback{host: h.Name, at: time.Now()})
}

// holdOff cuts the power of machines at one instant. Each boots when all that hold it off have called release.
func (r *Run) holdOff(s lab.Site) (release func()) {
	running := lab.Site{
		Hosts: slices.DeleteFunc(slices.Clone(s.Hosts), (*lab.Host).IsOff),
		Nodes: slices.DeleteFunc(slices.Clone(s.Nodes), (*lab.Node).Ended),
	}
	if r.Config.MachineDisks {
		r.Must(lab.CutPower(running.Hosts, running.Nodes))
	} else {
		running.Kill()
	}
	for _, h := range running.Hosts {
		r.recordPowerLoss(h)
	}
	for _, name := range listNames(s) {
		r.heldOff[name]++
	}
	return func() {
		for _, n := range s.Nodes {
			if r.heldOff[n.ID]--; r.heldOff[n.ID] == 0 {
				r.Must(n.Start())
			}
		}
		for _, h := range s.Hosts {
			if r.heldOff[h.Name]--; r.heldOff[h.Name] == 0 {
				r.bootHost(h)
			}
		}
	}
}

func (r *Run) recordPowerLoss(h *lab.Host) {
	if r.Config.Engine == "mariadb" && r.Config.MachineDisks && !r.syncsEachCommit(h.Name) {
		r.setbacks = append(r.setbacks, setback{h.Name, time.Now(), time.Now().Add(-writebackDelay), true})
	}
}

// syncsEachCommit reports whether a MariaDB host must have on disk what it has received. A replica need not, and
// neither does the mirror of an exposed pair, which may be catching up.
func (r *Run) syncsEachCommit(host string) bool {
	if r.Config.Setup.MirrorSync == "memory" || r.Config.Releases != nil { // memory was the default of 0.5.0
		return false
	}
	last := r.latest()
	return last.GetRight() == witnessv1.Right_RIGHT_LEASED && (host == last.GetPrimary() || host == last.GetMirror())
}

func (r *Run) bootHost(h *lab.Host) {
	r.Must(h.Start(), without(r.Lab.Pair.AllHosts(), h)[0].Resume(r.Ctx))
	for link, n := range r.dropped {
		if link[0] == h.Name && n > 0 {
			r.applyDrop(link)
		}
	}
	for _, do := range r.onBoot[h.Name] {
		do()
	}
	delete(r.onBoot, h.Name)
}

func revertHost(c *Call) {
	c.reverted, c.snapshot = &reversion{c.snapshot, map[string]map[int64]bool{}}, nil
	c.Defer(c.holdOff(c.Site))
	c.Must(c.Host.Revert())
	had, _ := c.findProgress(c.Host.Name, c.reverted.snapshot.began)
	c.setbacks = append(c.setbacks, setback{host: c.Host.Name, at: time.Now(), to: had})
	for _, h := range c.Lab.Pair.AllHosts() {
		if c.isFree(h.Name, partProcess) {
			c.reverted.rows[h.Name], _ = h.Rows(c.Ctx) // a copy that cannot be read only widens the permit
		}
	}
}

// onHosts returns a step that does something to each host of its target that has power.
func onHosts(do func(*lab.Host)) func(*Call) {
	return tryOnHosts(func(h *lab.Host) error { do(h); return nil })
}

func tryOnHosts(do func(*lab.Host) error) func(*Call) {
	return func(c *Call) {
		for _, h := range c.Hosts {
			if !h.IsOff() {
				c.Must(do(h))
			}
		}
	}
}

func processFaults() []Action {
	fault := func(name, form string, start, repair func(*Call)) Action {
		return Action{Name: name, Form: "%" + form, Aims: failoverAims, Uses: partProcess, Start: start, Repair: repair}
	}
	hasServers := func(c *Call) bool {
		return !slices.ContainsFunc(c.Hosts, func(h *lab.Host) bool { return !h.IsServerRunning() })
	}
	const timed = anyHost + "/*"
	letStart, thaw := onHosts((*lab.Host).LetStart), onHosts((*lab.Host).Thaw)
	return []Action{
		{
			Name: "crash", Form: "%@{primary|primary|mirror|replica|both|both}", Aims: failoverAims, Weight: 4, Can: hasServers,
			Start: onHosts(func(h *lab.Host) { _ = h.KillDatabase() }), // it may just have stopped
		},
		fault("kill-agent", "@{primary|mirror|replica|both}", onHosts((*lab.Host).KillAgent), nil),
		fault("restart-agent", anyHost, onHosts((*lab.Host).RestartAgent), nil),
		{Name: "restart-programs", Uses: partProcess, Start: restartPrograms},
		fault("agent-down", timed, onHosts(func(h *lab.Host) { h.KeepDown(); h.KillAgent() }), letStart),
		fault("stop-agent", timed, onHosts(func(h *lab.Host) { h.KeepDown(); h.RestartAgent() }), letStart),
		fault("freeze-agent", timed, onHosts((*lab.Host).FreezeAgent), thaw),
		fault("hang-agent", timed, onHosts(func(h *lab.Host) { h.KeepDown(); h.FreezeAgent() }), // and not restarted
			func(c *Call) { thaw(c); letStart(c) }),
		fault("freeze-database", timed, onHosts((*lab.Host).FreezeDatabase), thaw),
		fault("freeze", "@{primary|primary|mirror|replica|leader|nodes}/*", func(c *Call) {
			onHosts((*lab.Host).Freeze)(c)
			for _, n := range c.Nodes {
				n.Freeze()
				c.Defer(n.Thaw)
			}
		}, thaw),
		{
			Name: "freeze-postmaster", Form: "%" + timed, Uses: partProcess, Fits: isPostgres, Can: hasServers,
			Start: tryOnHosts((*lab.Host).StopDatabaseMain), Repair: thaw,
		},
		{Name: "stop-server", Form: "%" + anyHost, Uses: partProcess, Fits: isSQL, Can: hasServers, Start: func(c *Call) {
			c.stopServer(c.Host)
		}},
		{
			Name: "hold-replay", Form: "%" + anyStandby + " {1s|2s} {|crash@primary|crash@both|power-cut@primary/*}",
			Aims: failoverAims, Weight: 3, Uses: partReplay, Fits: isSQL,
			Can: func(c *Call) bool { return hasServers(c) && c.isFree(c.Host.Name, partProcess) },
			Start: func(c *Call) {
				if release, err := c.Host.HoldReplay(c.Ctx); err == nil {
					c.Defer(func() { c.Yield(release) }) // a frozen server responds only after its own repair
				} else {
					c.Logf("error: %v", err)
					c.Expect(check.Inconclusive, c.Config.Drawn, "%v", err)
				}
			},
		},
	}
}

// networkFaults drop packets silently. The argument of drop and cut is the other end.
func networkFaults() []Action {
	list := []Action{
		{
			Name: "drop", Start: func(c *Call) { c.dropTraffic(c.Site, c.resolve(c.Arg)) },
			Form: "%={mirror@primary|primary@mirror|nodes@primary|primary@nodes|nodes@mirror|mirror@nodes}/*",
		},
		{
			Name: "cut", Weight: 4,
			Form: "%={all@primary|all@primary|all@primary|all@mirror|all@leader|all@primary,leader|mirror@primary|" +
				"nodes@primary|nodes@mirror|replicas@primary|all@site|other-site@site}/*",
			Start: func(c *Call) { // Outside clients still reach both ends, and the cut outlasts a reboot.
				other := c.resolve(c.Arg)
				other = lab.Site{Hosts: without(other.Hosts, c.Hosts...), Nodes: without(other.Nodes, c.Nodes...)}
				c.dropTraffic(c.Site, other)
				c.dropTraffic(other, c.Site)
			},
		},
		{
			Name: "stall-replication", Weight: 3, Uses: partLink, Fits: isSQL,
			Form: "%@primary {1200ms|1700ms|4s} {|crash@primary|power-cut@primary/*}",
			Start: func(c *Call) { // The agents stay in contact.
				for _, standby := range without(c.Lab.Pair.AllHosts(), c.Host) {
					resume, err := c.Host.StallReplication(standby)
					c.Must(err)
					c.Defer(func() { c.Must(resume()) })
				}
			},
		},
		{
			Name: "isolate", Form: "%" + anyHost + "/*", Uses: partLink,
			Start: tryOnHosts((*lab.Host).CutAll), Repair: tryOnHosts((*lab.Host).RestoreAll),
		},
		{
			Name: "unplug", Form: "%" + anyHost + "/*", Uses: partLink,
			Start: tryOnHosts((*lab.Host).Unplug), Repair: tryOnHosts((*lab.Host).Plug),
		},
		{
			Name: "isolate-site", Form: "%@{site/*|other-site/*|site 17s}", Weight: 4,
			Fits:  func(c *Config) bool { return hasSites(c) && c.Lines },
			Start: func(c *Call) { c.SetIsolated(true) }, Repair: func(c *Call) { c.SetIsolated(false) },
		},
		{
			Name: "line", Form: "%={loss|delay|both|jitter}@{primary|mirror|replica|leader}/*", Weight: 6, Uses: partLink,
			Fits: func(c *Config) bool { return c.Lines }, Start: degradeLines,
		},
	}
	for i, a := range list {
		list[i].Aims, list[i].Start = failoverAims, func(c *Call) { c.cutsLinks = true; a.Start(c) }
	}
	return list
}

func (c *Call) dropTraffic(from, to lab.Site) {
	c.Must(testenv.Want(listNames(to) != nil, "step %s: unknown other end", c.Text))
	for _, sender := range listNames(from) {
		for _, receiver := range without(listNames(to), sender) {
			link := [2]string{sender, receiver}
			c.dropped[link]++
			c.applyDrop(link)
			c.Defer(func() { c.dropped[link]--; c.applyDrop(link) })
		}
	}
}

func (r *Run) applyDrop(link [2]string) {
	var ends [2]lab.Machine
	for i, name := range link {
		switch h := r.Lab.Host(name); {
		case h == nil:
			ends[i] = r.resolve(name).Nodes[0].Machine()
		case i == 0 && h.IsOff():
			return // bootHost applies it
		default:
			ends[i] = h.Machine()
		}
	}
	if r.dropped[link] > 0 {
		r.Must(ends[0].CutToward(ends[1]))
	} else {
		r.Must(ends[0].RestoreToward(ends[1]))
	}
}

func degradeLines(c *Call) {
	const ms = time.Millisecond
	line, ok := map[string]lab.Line{
		"loss": {Loss: 0.3}, "delay": {Delay: 200 * ms}, "both": {Loss: 0.3, Delay: 200 * ms}, "far": {Delay: time.Second},
		"narrow": {Loss: 0.03, Delay: 20 * ms}, "jitter": {Loss: 0.002, Delay: 5 * ms, Jitter: 5 * ms},
	}[c.Arg]
	c.Must(testenv.Want(ok, "step %s: unknown line", c.Text))
	c.setLines(line)
}

// setLines degrades the links of the target until the repair.
func (c *Call) setLines(line lab.Line) {
	if c.Config.Drawn || len(without(c.Hosts, c.resolve("replicas").Hosts...)) > 0 { // No row promotes a slow replica.
		c.Clients.Record(func(h *check.History) { h.SlowLinks = true })
	}
	for _, n := range c.Nodes {
		c.Must(n.SetLine(line))
		c.Defer(func() { c.Must(n.SetLine(lab.Line{})) })
	}
	for _, h := range c.Hosts {
		c.Must(h.SetLine(line))
		c.Defer(func() {
			if restore := func() { c.Must(h.SetLine(lab.Line{})) }; h.IsOff() {
				c.onBoot[h.Name] = append(c.onBoot[h.Name], restore)
			} else {
				restore()
			}
		})
	}
}

func machineFaults() []Action {
	disk := func(name string, start func(*lab.Host) error, repair func(*Call)) Action {
		return Action{
			Name: name, Form: "%" + anyHost + "/*", Uses: partDisk, Weight: 6,
			Fits:  func(c *Config) bool { return c.DiskMB > 0 || hasReplicas(c) && c.Hosts[2].OwnDisk != "" },
			Start: func(c *Call) { c.Must(start(c.Host)) }, Repair: repair,
		}
	}
	return []Action{
		disk("fill-disk", (*lab.Host).FillDisk, func(c *Call) { c.Must(c.Host.FreeDisk()) }),
		disk("read-only-disk", (*lab.Host).DiskReadOnly, func(c *Call) {
			if c.Host.HasRebooted() {
				defer c.holdOff(c.Site)()
			}
			c.Must(c.Host.DiskWritable())
		}),
		{
			Name: "fill-wal", Form: "%@a/*", Uses: partDisk, Weight: 6, Fits: func(c *Config) bool { return c.WalMB > 0 },
			Start: func(c *Call) { // A clone has no WAL disk.
				err := c.Host.FillWal()
				c.Expect(check.Inconclusive, err == nil || c.Config.Drawn && strings.Contains(err.Error(), "WAL of"), "%v", err)
			},
			Repair: func(c *Call) { c.Must(c.Host.FreeWal()) },
		},
		{
			Name: "step-clock", Form: "%={1h|-1h}@{primary|mirror|replica|leader}/*", Uses: partClock, Weight: 20,
			Fits:  func(c *Config) bool { return c.Clocks },
			Start: func(c *Call) { stepClocks(c, 1) }, Repair: func(c *Call) { stepClocks(c, -1) },
		},
		{Name: "busy", Form: "%/{2s|5s}", Start: func(c *Call) {
			ctx, cancel := context.WithCancel(c.Ctx)
			c.Defer(cancel)
			c.Must(c.Lab.LoadCPUs(ctx, runtime.NumCPU()))
		}},
	}
}

func stepClocks(c *Call, sign int64) {
	step, err := time.ParseDuration(c.Arg)
	c.Must(err)
	for _, h := range c.Hosts {
		c.Must(h.StepClock(step * time.Duration(sign)))
	}
	for _, n := range c.Nodes {
		c.Must(n.StepClock(step * time.Duration(sign)))
	}
}

func (c *Call) stopServer(h *lab.Host) {
	ctx, cancel := context.WithTimeout(c.Ctx, c.Scale(5*time.Second))
	defer cancel()
	c.Logf("error: %v", h.StopServer(ctx)) // the agent may interfere
}
