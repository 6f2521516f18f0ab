package replicas

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// replicaRows returns how replicas follow a new primary, and what readers see on them.
func replicaRows() []row {
	return []row{
		{
			name: "replica-away", text: "A replica is off during checkpoints and a failover. It returns without a clone.",
			layout: fleet.Layout{Settings: map[string]string{"wal_keep_size": "0"}},
			script: func(r *run) { returnAfterFailover(r, false) },
		},
		{
			name: "replica-expired", text: "The same, beyond the retention of WAL or binlog. Only this replica is cloned.",
			layout: fleet.Layout{Settings: map[string]string{"wal_keep_size": "0", "max_slot_wal_keep_size": "8MB"}},
			script: func(r *run) { returnAfterFailover(r, true) },
		},
		{
			name: "replica-ahead", text: "A replica has a commit that the new primary lacks. It saves it and rejoins.",
			layout: fleet.Layout{LocalSpare: true}, script: failOverBehindReplica,
		},
		{
			name: "replica-delayed", text: "A replica with `--delay 8s` shows no commit early, also after a switchover.",
			script: delayReplica,
		},
		{
			name: "read-endpoint", text: "A replica is cut off. `/replica?lag=5s` returns 200 only while that is true.",
			script: probeReadEndpoint,
		},
	}
}

func returnAfterFailover(r *run, expire bool) {
	r.south2.Kill()
	for range 14 {
		r.check(r.north1.RotateLog(r.ctx, expire))
		r.awaitCommit(r.north1, time.Now().Add(time.Second))
		r.check(r.north2.RotateLog(r.ctx, expire))
	}
	r.awaitArmed(r.north1, r.north2)
	began := time.Now()
	r.killPrimary(r.north1, r.north2)
	r.addDowntime("failover downtime", began, failoverLimit)
	r.check(r.north2.RotateLog(r.ctx, false))
	r.repairAll()
	r.expectCloned(expire, r.south2)
	r.expectCloned(false, r.north2, r.south1)
}

func failOverBehindReplica(r *run) {
	r.check(r.north1.CutToward(r.north2))
	r.sleep(500 * time.Millisecond) // less than the mirror timeout, so that the commit still waits
	r.north1.Kill()
	ahead := r.readRows(r.north3)
	r.awaitCommit(r.north2, time.Now())
	for row := range r.readRows(r.north2) {
		delete(ahead, row)
	}
	r.expect(len(ahead) > 0, "the replica was not ahead, so nothing was tested")
	r.await("north3 returns 503", func() bool {
		return r.north3.ProbeStatus("/replica?lag=1m") == http.StatusServiceUnavailable
	})
	r.await("north3 returns 200", func() bool { return r.north3.Probe("/replica?lag=1m") })
	rows := r.readRows(r.north3)
	for row := range ahead {
		r.expect(!rows[row], "north3 returns 200, but still shows row %d, which the failover took back", row)
	}
	r.awaitEvent(commitsSaved, r.north3)
}

// findNewestVisible returns the latest acknowledged commit that a reader sees on a host.
func findNewestVisible(r *run, h *fleet.Host) fleet.Answer {
	rows := r.readRows(h)
	for _, a := range slices.Backward(r.listCommits()) {
		if rows[a.Row] {
			return a
		}
	}
	return fleet.Answer{}
}

func delayReplica(r *run) {
	// MariaDB has whole seconds, both for a commit's time and for the difference between the hosts' clocks.
	const delay, resolution = 8 * time.Second, 2 * time.Second
	r.runCommand("replica", "add", r.Pair.Name, "--host", r.south2.Name, "--spare=false", "--delay", delay.String())
	r.await("the delay is in effect", func() bool { return time.Since(findNewestVisible(r, r.south2).At) > delay })
	r.expect(!r.south2.Probe("/replica?lag=5s"), "the delayed replica returns 200 for a lag of 5 s")
	_, err := r.Ctl(r.ctx, "pair", "replace-mirror", r.Pair.Name, "--host", r.south2.Name)
	r.expect(err != nil, "the delayed replica was accepted as the mirror")
	r.runCommand("pair", "switchover", r.Pair.Name)
	youngest := time.Hour
	r.await("south2 shows a commit of the new primary", func() bool {
		newest := findNewestVisible(r, r.south2)
		youngest = min(youngest, time.Since(newest.Sent))
		return newest.Host == r.north2.Name
	})
	r.expect(youngest > delay-resolution, "a commit was visible after %v", youngest)
	r.addFigure("age of the youngest visible commit", youngest, 0)
	r.expectCloned(false, r.south2)
}

func probeReadEndpoint(r *run) {
	const lag = 5 * time.Second
	paths := []string{"/replica?lag=" + lag.String()}
	if r.engine == "postgres" { // MariaDB's positions are not in bytes
		paths = append(paths, "/replica?lag=16MB")
	}
	awaitStatus := func(status int) {
		for _, path := range paths {
			r.await(fmt.Sprint(path, " returns ", status), func() bool { return r.south1.ProbeStatus(path) == status })
		}
	}
	awaitStatus(http.StatusOK)
	r.expect(!r.south1.Probe("/primary") && !r.north1.Probe(paths[0]), "a host returns 200 for the other role")
	r.South.SetIsolated(true)
	began, stalest := time.Now(), time.Duration(0)
	for ; time.Since(began) < 2*lag && r.ctx.Err() == nil; r.sleep(pollInterval) {
		if asked := time.Now(); r.south1.Probe(paths[0]) {
			rows, commits := r.readRows(r.south1), r.listCommits()
			if i := slices.IndexFunc(commits, func(a fleet.Answer) bool { return !rows[a.Row] }); i >= 0 {
				stalest = max(stalest, asked.Sub(commits[i].At))
			}
		}
	}
	r.expect(stalest <= lag, "200 although a commit from %v ago was missing", stalest)
	r.addFigure("largest true lag with status 200", stalest, lag)
	awaitStatus(http.StatusServiceUnavailable)
	r.South.SetIsolated(false)
	awaitStatus(http.StatusOK)
}
