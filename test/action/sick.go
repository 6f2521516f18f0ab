package action

import (
	"slices"
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/blockdev"
	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

// This file makes a host deliver far less than it should, while it stays alive.

// The codes of the warnings about a sick host.
const linkLossy, cpuSteal = "link_lossy", "cpu_steal"

// diskCodes includes the warning about state_dir, because an agent whose state_dir hangs may step down first.
var diskCodes = []string{"disk_slow", "disk_hung", "state_dir_hung"}

const (
	// hardwareForm is the lab of the plans with busy or sick hosts.
	hardwareForm = "+hardware +watchdog +leave-sick {|+state-on-disk} "
	// sickLimit, which the slack multiplies, is how soon a sick host must be named, and a primary with a sick disk left.
	sickLimit = 30 * time.Second
	// exclusionPeriod is for how long the lab checks that a host whose disk is still sick does not become synchronous.
	exclusionPeriod = 20 * time.Second
	// warningTimeout is how soon after the repair the warning must end.
	warningTimeout = 2 * time.Minute
)

func sicknesses() []Action {
	const eitherHost = "@{primary|primary|mirror}"
	return []Action{
		{
			Name: "slow-disk", Form: "%={5|10|10|20|250ms}" + eitherHost, Weight: 3, Uses: partDisk, Fits: hasHardware,
			Start: func(c *Call) { // The argument is a number of IOPS, or a latency.
				speed := blockdev.Healthy()
				if strings.HasSuffix(c.Arg, "s") {
					speed.Latency = c.parseAmount()
				} else {
					speed.IOPS = c.parseNumber()
				}
				c.setDiskSpeed(speed)
			},
		},
		{
			Name: "hang-disk", Form: "%" + eitherHost, Weight: 1, Uses: partDisk, Fits: hasHardware,
			Start: func(c *Call) { c.setDiskSpeed(blockdev.Speed{Hung: true}) },
		},
		{
			Name: "lossy-link", Before: "+lines sessions=4@primary", Form: "%={10|15}" + eitherHost, Uses: partLink,
			Fits: func(c *Config) bool { return c.Lines },
			Start: func(c *Call) { // The argument is the percentage of packets that are lost, in each direction.
				c.cutsLinks = true
				c.setLines(lab.Line{Loss: float64(c.parseNumber()) / 100})
			},
		},
		{
			// A quota throttles only a host that has work to do.
			Name: "cpu-quota", Before: "sessions=4@primary", Form: "%={8|15}@primary", Uses: partCPU, Fits: hasHardware,
			Start: func(c *Call) { // The argument is the percentage of one core that is left.
				c.Must(c.Host.SetCPUQuota(c.parseNumber()))
				c.Defer(func() { c.Must(c.Host.SetCPUQuota(0)) })
			},
		},
	}
}

func (c *Call) setDiskSpeed(s blockdev.Speed) {
	c.Must(c.Host.SetDiskSpeed(s))
	c.Defer(func() { c.Must(c.Host.SetDiskSpeed(blockdev.Healthy())) })
}

func (g *generator) drawSickness(pool []Action) string {
	a := g.pick(pool, 1)[0]
	plan := hardwareForm + a.Before + " ready " + strings.ReplaceAll(a.Form, "%", a.Name) + " prove-sick"
	return strings.Join(strings.Fields(g.expand(plan)), " ")
}

func listSickWarnings(p *witnessv1.Pair) []check.Warning {
	return slices.DeleteFunc(listWarnings(p), func(w check.Warning) bool {
		return w.Code != linkLossy && w.Code != cpuSteal && !slices.Contains(diskCodes, w.Code)
	})
}

// isNamedBy reports whether a warning names the sickness. A lossy link has two ends, and either may report it.
func (c *Call) isNamedBy(w check.Warning) bool {
	switch c.Uses {
	case partDisk:
		return w.Host == c.Host.Name && slices.Contains(diskCodes, w.Code)
	case partCPU:
		return w.Host == c.Host.Name && w.Code == cpuSteal
	default:
		return w.Code == linkLossy
	}
}

func followsSickness(c *Call) bool { return len(c.calls) > 0 && c.calls[len(c.calls)-1].Kind == Sick }

// proveSick requires that the sickness of the previous step is named, that a primary with a sick disk is left if the
// policy says so, and that the pair is armed and without the warning after the repair.
func proveSick(c *Call) {
	sick := c.calls[len(c.calls)-1]
	isNamed := func(s sample) bool {
		return s.asked.After(sick.began) && slices.ContainsFunc(listSickWarnings(s.Pair), sick.isNamedBy)
	}
	c.expectInTime(sick, "named", func() time.Time {
		samples := c.listSamples()
		if i := slices.IndexFunc(samples, isNamed); i >= 0 {
			return samples[i].answered
		}
		return time.Time{}
	})
	isPrimary := sick.Host.Name == sick.Prior.GetPrimary()
	if sick.Uses == partDisk && isPrimary && slices.Contains(c.Config.Policy, "--leave-sick") {
		mirror := c.Lab.Host(sick.Prior.GetMirror())
		if c.expectInTime(sick, "left", func() time.Time { return c.findCommit(mirror, sick.began) }) {
			rearmed := c.Within(exclusionPeriod, func() bool {
				return c.Seen().GetPrimary() == mirror.Name && lab.Armed(c.Seen())
			})
			c.Expect(check.Progress, !rearmed, "%s became synchronous again while its disk was sick", sick.Host.Name)
		}
	}

	c.repair("")
	ended := c.Within(c.Scale(warningTimeout), func() bool { return len(listSickWarnings(c.Seen())) == 0 })
	c.Expect(check.Progress, ended, "the repair has not ended the warnings %v", listSickWarnings(c.Seen()))
	c.AwaitPair("the pair is armed again", lab.Armed)
	if c.Ctx.Err() == nil {
		c.Figures["armed again"] = time.Since(c.Repaired)
	}
}

// expectInTime waits until find returns when the sick host was named or left, and reports whether it was. It waits for
// twice the limit, to tell late from never.
func (c *Call) expectInTime(sick *Call, figure string, find func() time.Time) bool {
	limit := c.Scale(sickLimit)
	if c.Within(2*limit-time.Since(sick.began), func() bool { return !find().IsZero() }); find().IsZero() {
		c.Expect(check.Progress, false, "with %s, the host was not %s within %v: %s", sick.Text, figure, 2*limit,
			formatReasons(c.Seen()))
		return false
	}
	took := find().Sub(sick.began)
	c.Figures[figure] = took
	c.Expect(check.Timing, took <= limit, "with %s, the host was %s only after %v", sick.Text, figure,
		took.Round(time.Millisecond))
	return true
}
