package replicas

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

const (
	spareAfter = 5 * time.Second
	// rearmLimit is how long after spareAfter the pair must be armed again.
	rearmLimit = 5 * time.Second
)

// spareRows returns the ways in which north3 becomes the mirror.
func spareRows() []row {
	five, policy := fleet.Layout{LocalSpare: true}, []string{"--spare-after", spareAfter.String()}
	return []row{
		{
			name: "spare", text: "The mirror is lost. The spare replaces it without a clone.",
			layout: five, policy: policy, script: loseMirror,
		},
		{
			name: "spare-takes-over", text: "The primary is lost, and later its successor. The spare takes over.",
			layout: five, policy: policy, script: loseBothInTurn,
		},
		{
			name: "strict", text: "A strict pair loses its mirror. Commits wait for the spare, which later takes over.",
			layout: five, policy: append(slices.Clone(policy), "--strict"), script: loseStrictMirror,
		},
		{
			name: "exchange", text: "`pair replace-mirror` names a replica. No session is cut, and `/primary` stays 200.",
			layout: five, gates: true, script: exchangeMirror,
			clients: func(r *run) (list []*fleet.Client) {
				for _, h := range r.North.Hosts {
					list = append(list, &fleet.Client{To: []string{h.Gate}, Name: fleet.GateOf(h)})
				}
				return list
			},
		},
		{
			name: "old-mirror", text: "A replaced mirror returns without its agent. It acknowledges no commit.",
			layout: five, policy: policy, script: returnOldMirror,
		},
		{
			name: "old-primary", text: "A primary's agent freezes, and the host is replaced. Its successor cannot read it.",
			layout: fleet.Layout{LocalSpare: true, NoWatchdog: true}, policy: policy, script: replaceFrozenPrimary,
			clients: func(r *run) []*fleet.Client {
				return []*fleet.Client{newClient(r.north2, r.north1, fleet.Reads), newClient(r.north3, r.north1, fleet.Reads)}
			},
		},
	}
}

// newClient returns a program on one host that uses the database of another, or its own.
func newClient(on, to *fleet.Host, work fleet.Work) *fleet.Client {
	return &fleet.Client{Place: fleet.Place{On: on}, Work: work, To: []string{to.Database}, Name: to.Name}
}

func loseMirror(r *run) {
	began := time.Now()
	r.north2.Kill()
	resumed := r.awaitCommit(r.north1, time.Now())
	r.addDowntime("pause until the mirror is given up", began, 3*time.Second)
	r.awaitArmed(r.north1, r.north3)
	r.addFigure("from `spare-after` until armed", time.Since(began)-spareAfter, rearmLimit)
	r.sleep(time.Second)
	r.addDowntime("longest further pause", resumed, unnoticed)
	r.expectCloned(false, r.Pair.Replicas()...)
}

func loseBothInTurn(r *run) {
	r.killPrimary(r.north1, r.north2)
	r.awaitArmed(r.north2, r.north3)
	began := time.Now()
	r.killPrimary(r.north2, r.north3)
	r.addDowntime("downtime of the second failover", began, failoverLimit)
}

func loseStrictMirror(r *run) {
	r.north2.Kill()
	began := time.Now()
	r.awaitPair("the pair shows that commits wait", (*witnessv1.Pair).GetCommitsWait)
	resumed := r.awaitCommit(r.north1, began)
	early := r.awaitEvent(mirrorReplaced, r.north3).GetAt().AsTime().Sub(resumed)
	r.expect(early < 0, "a commit was acknowledged %v before the pair had another mirror", early)
	r.addFigure("from `spare-after` until writes resume", resumed.Sub(began)-spareAfter, rearmLimit)
	r.awaitArmed(r.north1, r.north3)

	r.north1.Kill()
	r.awaitPair("commits wait on north3", func(p *witnessv1.Pair) bool {
		return p.GetPrimary() == r.north3.Name && p.GetCommitsWait()
	})
	r.sleep(3 * time.Second) // longer than the mirror timeout
	_, alone := r.clients.FirstOn(r.north3.Name, began)
	r.expect(!alone, "the new primary acknowledged a commit without a mirror")
}

func exchangeMirror(r *run) {
	r.await("every gate has passed a commit", func() bool {
		served := map[*fleet.Client]bool{}
		for _, a := range r.clients.Answers() {
			if a.Client.ByGate() {
				served[a.Client] = true
			}
		}
		return len(served) == len(r.North.Hosts)
	})
	var prober sync.WaitGroup
	var done atomic.Bool
	began, statuses := time.Now(), map[int]int{}
	prober.Go(func() {
		for ; !done.Load(); r.sleep(10 * time.Millisecond) {
			statuses[r.north1.ProbeStatus("/primary")]++
		}
	})
	for _, h := range []*fleet.Host{r.north3, r.north2} {
		r.runCommand("pair", "replace-mirror", r.Pair.Name, "--host", h.Name)
		r.awaitArmed(r.north1, h)
		r.awaitHealthy()
	}
	done.Store(true)
	prober.Wait()
	if r.slack > 1 {
		delete(statuses, 0) // timeouts
	}
	r.expect(len(statuses) == 1 && statuses[http.StatusOK] > 0, "responses of /primary by status: %v", statuses)
	for _, l := range r.clients.Losses() {
		r.expect(l.At.Before(began) || !l.Primary, "a session to %s was cut: %s", l.Client.Name, l.Why)
	}
	r.addDowntime("longest pause", began, unnoticed)
	r.expectCloned(false, r.Pair.AllHosts()...)
}

// returnOldMirror leaves the old mirror as the only local host that could acknowledge, and then fails over.
func returnOldMirror(r *run) {
	r.north2.KeepDown()
	r.north2.KillAgent()
	r.check(r.north2.CutAll())
	r.awaitArmed(r.north1, r.north3)
	r.check(r.north2.RestoreAll())
	r.expect(r.north2.HasServer(), "the old mirror's database has stopped, so nothing was tested")
	r.sleep(10 * time.Second) // for it to reconnect, if the primary lets it
	r.check(r.north1.CutToward(r.north3))
	r.sleep(500 * time.Millisecond)
	r.killPrimary(r.north1, r.north3)
	r.north2.LetStart()
}

// replaceFrozenPrimary relies on judgeWriters, which also counts reads from a former primary.
func replaceFrozenPrimary(r *run) {
	r.await("north2 reads from north1", func() bool {
		return slices.ContainsFunc(r.clients.Answers(), func(a fleet.Answer) bool { return a.Client.Place.On == r.north2 })
	})
	r.north1.FreezeAgent()
	r.awaitArmed(r.north2, r.north3)
	r.sleep(4 * time.Second)
	r.north1.ThawAgent()
}
