package replicas

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/witnessd/witnessd/test/fleet"
)

// showDemo runs the main scenarios on loopback, and prints the operator's commands with their output.
func showDemo(ctx context.Context, o options) error {
	if err := fleet.Install(ctx, o.engine, os.Stdout); err != nil {
		return err
	}
	fmt.Println("One database on five hosts in two sites, and three witness nodes, as real processes on loopback.")
	w := row{
		layout: fleet.Layout{LocalSpare: true}, policy: []string{"--spare-after", spareAfter.String()}, script: playDemo,
	}
	l, err := startLab(ctx, o, w)
	if err != nil {
		return err
	}
	defer l.close()
	fmt.Println("\n== The pair of north1 and north2 gets three spares. A client then tries to write to every host.")
	res := l.runRow(ctx, w)
	if problems := res.listProblems(o.slack); len(problems) > 0 {
		return fmt.Errorf("%s\npromises were broken: %s\nOn a slow or busy machine allow longer pauses: "+
			"make demo-sites SLACK=3", l.AllLogs(10), strings.Join(problems, "; "))
	}
	fmt.Printf("   %d acknowledged, %d lost with the site. All hosts have the same rows, and no two accepted writes "+
		"at once.\nEvery promise was kept.\n", res.Acknowledged, res.Lost)
	return nil
}

// narrate prints a line of the demonstration. Measurements print only their results.
func (r *run) narrate(format string, args ...any) {
	if r.demo && r.ctx.Err() == nil {
		fmt.Printf(format+"\n", args...)
	}
}

func playDemo(r *run) {
	showRoles := func() {
		r.runCommand("pair", "list")
		r.runCommand("replica", "list")
	}
	showRoles()

	r.narrate("\n== The mirror's host is lost. After %v the spare in its site steps in, without a clone.", spareAfter)
	loseMirror(r)
	showRoles()

	r.narrate("\n== The whole north is lost, with the witness's leader. An operator promotes a replica in the south.")
	r.loss.allowed = true
	r.North.Kill()
	forcePromotion(r, r.south1)
	r.awaitArmed(r.south1, r.south2)

	r.narrate("\n== The north comes back. Its hosts rejoin as replicas by themselves, and accept no writes.")
	r.repairAll()
	showRoles()

	r.narrate("\n== The operator moves the database back to the north, without loss.")
	switchSite(r, r.north1, "write downtime")
	showRoles()

	r.narrate("\n== Every acknowledged write is looked up on all five hosts.")
}
