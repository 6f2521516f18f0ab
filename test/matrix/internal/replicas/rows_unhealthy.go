package replicas

import (
	"strings"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// The limits of write downtime, which are those of a pair without replicas.
const (
	switchoverLimit = 800 * time.Millisecond
	failoverLimit   = 3500 * time.Millisecond
)

// unhealthyRows measures the same switchover and failover with north3 in different states.
func unhealthyRows() []row {
	five := fleet.Layout{LocalSpare: true}
	return []row{
		{
			name: "replica-healthy", text: "A switchover, then the loss of the primary's host, with healthy replicas.",
			layout: five, script: func(r *run) { movePrimaryTwice(r, func() { r.awaitHealthy() }) },
		},
		{
			name: "replica-frozen", text: "The same while a replica's host is frozen.",
			layout: fleet.Layout{LocalSpare: true, NoWatchdog: true},
			script: func(r *run) {
				movePrimaryTwice(r, func() {
					r.north3.Thaw()
					r.awaitHealthy()
					r.north3.Freeze()
				})
				r.north3.Thaw()
			},
		},
		{
			name: "replica-lagging", text: "The same while a replica's link has a round-trip time of 2 s.", layout: five,
			script: func(r *run) {
				movePrimaryTwice(r, func() {
					r.check(r.north3.SetLine(fleet.Line{}))
					r.awaitHealthy()
					r.check(r.north3.SetLine(fleet.Line{Delay: time.Second}))
				})
				r.check(r.north3.SetLine(fleet.Line{}))
			},
		},
		{name: "replica-cloning", text: "The same while a replica is being cloned.", layout: five, script: moveDuringClone},
		{
			name: "replica-disk-full", text: "The same while a replica's disk is full.",
			layout: fleet.Layout{LocalSpare: true, SpareDisk: true}, script: moveWithFullDisk,
		},
	}
}

// movePrimaryTwice switches over and fails back. It calls impair before each, so that the replica is impaired while it
// is attached to the primary of the moment.
func movePrimaryTwice(r *run, impair func()) {
	began := time.Now()
	impair()
	r.sleep(2 * time.Second)
	r.runCommand("pair", "switchover", r.Pair.Name)
	r.awaitArmed(r.north2, r.north1)
	r.addDowntime("switchover downtime", began, switchoverLimit)

	began = time.Now()
	impair()
	r.sleep(2 * time.Second)
	r.killPrimary(r.north2, r.north1)
	r.addDowntime("failover downtime", began, failoverLimit)
}

func moveDuringClone(r *run) {
	r.check(r.north3.SetLine(fleet.Line{Delay: 20 * time.Millisecond, Loss: 0.03})) // the clone takes minutes
	movePrimaryTwice(r, func() {
		r.north3.Kill()
		r.check(r.north3.Wipe())
		r.check(r.north3.Start())
		epoch := r.getPair().GetEpoch()
		r.awaitReplica(r.north3, "is being cloned", func(c *witnessv1.ReplicaState) bool {
			report := c.GetHost().GetReport()
			step := report.GetEngine().GetStep()
			return report.GetEpoch() == epoch && strings.HasPrefix(step, "clone") && strings.Contains(step, "%")
		})
	})
	r.check(r.north3.SetLine(fleet.Line{}))
}

func moveWithFullDisk(r *run) {
	r.check(r.north3.FillDisk())
	r.awaitReplica(r.north3, "is affected by its full disk", func(c *witnessv1.ReplicaState) bool {
		r.check(r.north1.RotateLog(r.ctx, false)) // recycled WAL segments need no space
		return !c.GetReplicating() || c.GetLag().AsDuration() > 3*time.Second
	})
	movePrimaryTwice(r, func() {})
	r.check(r.north3.FreeDisk())
}
