package replicas

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
)

// randomRow is the name of the random faults in the results.
const randomRow = "random"

// hostFault can affect a host in any role, and can be repaired at any time.
type hostFault struct {
	name           string
	inject, repair func(*fleet.Host) error
}

func hostFaults() []hostFault {
	always := func(do func(*fleet.Host)) func(*fleet.Host) error {
		return func(h *fleet.Host) error { do(h); return nil }
	}
	nothing := always(func(*fleet.Host) {})
	return []hostFault{
		{"power cut", always((*fleet.Host).Kill), (*fleet.Host).Start},
		{"isolation", (*fleet.Host).CutAll, (*fleet.Host).RestoreAll},
		{"frozen host", always((*fleet.Host).Freeze), always((*fleet.Host).Thaw)},
		{"frozen database", always((*fleet.Host).FreezeDatabase), always((*fleet.Host).ThawDatabase)},
		{"frozen agent", always((*fleet.Host).FreezeAgent), always((*fleet.Host).ThawAgent)},
		{"killed agent", always((*fleet.Host).KillAgent), nothing},
		// An earlier fault may have stopped the database already.
		{"killed database", always(func(h *fleet.Host) { _ = h.KillDatabase() }), nothing},
	}
}

// roleNames describes the hosts that listRoles returns.
var roleNames = [...]string{"primary", "mirror", "first replica", "second replica"}

// listRoles returns the hosts by their roles at the beginning of the run.
func listRoles(r *run) []*fleet.Host {
	primary := r.Host(r.before.GetPrimary())
	_, other := r.SitesOf(primary)
	return append([]*fleet.Host{primary, r.Host(r.before.GetMirror())}, other.Hosts...)
}

// drawRow returns a seed's fault with that index. It does not depend on earlier draws, so a series can resume.
func drawRow(seed uint64, index int) row {
	random := rand.New(rand.NewPCG(seed, uint64(index)))
	w := row{name: randomRow, policy: siteFailoverPolicy(), clients: insideWriters}
	lasts := time.Duration(5+random.IntN(50)) * 100 * time.Millisecond // on both sides of the lease
	var script func(*run)
	if random.IntN(10) < 6 {
		w.text, script = drawHostFaults(random, lasts)
	} else {
		w.text, script = drawSiteFault(random, lasts)
	}
	w.script = func(r *run) {
		script(r)
		r.result.Figures = nil // times are measured by the rows, from a known state
	}
	return w
}

// drawHostFaults draws overlapping faults of up to three hosts. None of them may lose a commit.
func drawHostFaults(random *rand.Rand, lasts time.Duration) (string, func(*run)) {
	roles := random.Perm(len(roleNames))[:1+random.IntN(3)]
	interval := time.Duration(random.IntN(10)) * 100 * time.Millisecond
	var faults []hostFault
	var names []string
	for _, role := range roles {
		f := hostFaults()[random.IntN(len(hostFaults()))]
		faults, names = append(faults, f), append(names, fmt.Sprintf("%s (%s)", f.name, roleNames[role]))
	}
	return fmt.Sprintf("%s for %v", strings.Join(names, fmt.Sprintf(", after %v ", interval)), lasts), func(r *run) {
		hosts := listRoles(r)
		for i, f := range faults {
			if i > 0 {
				r.sleep(interval)
			}
			r.check(f.inject(hosts[roles[i]]))
		}
		r.sleep(lasts)
		for i, f := range faults {
			r.check(f.repair(hosts[roles[i]]))
		}
	}
}

// drawSiteFault draws a fault of a whole site, or an operator's command.
func drawSiteFault(random *rand.Rand, lasts time.Duration) (string, func(*run)) {
	role := random.IntN(len(roleNames))
	onSite := func(name string, fault func(fleet.Site)) (string, func(*run)) {
		return fmt.Sprintf("%s of the %s's site for %v", name, roleNames[role], lasts), func(r *run) {
			site, _ := r.SitesOf(listRoles(r)[role])
			fault(site)
			r.sleep(lasts)
		}
	}
	switch random.IntN(7) {
	case 0:
		return onSite("isolation", func(s fleet.Site) { s.SetIsolated(true) })
	case 1:
		return onSite("power cut", fleet.Site.Kill)
	case 2:
		return fmt.Sprintf("no link between the sites for %v", lasts), func(r *run) {
			r.check(r.North.Cut(r.South))
			r.sleep(lasts)
			r.check(r.North.Restore(r.South))
		}
	case 3:
		return "switchover while a replica is off", func(r *run) {
			listRoles(r)[2+role%2].Kill()
			r.runCommand("pair", "switchover", r.Pair.Name)
		}
	case 4:
		return "planned site switch", func(r *run) { switchSite(r, listRoles(r)[2+role%2], "downtime") }
	case 5:
		return "site lost, promotion forced", func(r *run) { forceAfterLoss(r, listRoles(r)[0]) }
	default:
		return "site cut off until it fails over", func(r *run) { failSiteOver(r, listRoles(r)[0], func() {}) }
	}
}
