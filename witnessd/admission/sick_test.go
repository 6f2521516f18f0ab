package admission

import (
	"fmt"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/protocol"
	"github.com/witnessd/witnessd/internal/protocol/hosthealth"
	"github.com/witnessd/witnessd/witnessd/campaign"
	"github.com/witnessd/witnessd/witnessd/pair"
)

// sickFleet has a pair whose primary b has just reported a slow disk, to a leader that was elected long ago.
type sickFleet struct {
	*SickHosts
	*campaign.Pair
	view            View
	primary, mirror *pair.Report
}

func newSickFleet(t *testing.T) *sickFleet {
	t.Helper()
	f := &sickFleet{SickHosts: NewSickHosts(), Pair: newPair(t, "sales"), view: newView()}
	f.Record.Policy.Health.LeaveSick, f.Watch.Since = true, f.view.Now.Add(-time.Hour)
	f.mirror, f.primary = &f.Watch.Seen[0].Report, &f.Watch.Seen[1].Report
	f.primary.Engine.Primary = true
	f.mirror.Health = hosthealth.Verdict{State: hosthealth.Working, Disk: hosthealth.DiskWell}
	f.primary.Health = hosthealth.Verdict{State: hosthealth.Sick, Disk: hosthealth.DiskSlow}
	f.primary.Engine.Warning, f.primary.Engine.Critical = "its disk is slow", "its disk is slow"
	f.Track("b", hosthealth.DiskSlow, f.view.Now)
	return f
}

// reportFindings passes the primary's next reports to the watch.
func (f *sickFleet) reportFindings(list ...protocol.DurabilityFindings) {
	for _, findings := range list {
		report := *f.primary
		report.Sequence, report.Engine.Durability = report.Sequence+1, findings
		f.Watch, _ = pair.Step(f.Record, f.Watch, &pair.ReportReceived{Report: report}, f.view.Now)
	}
}

// addOthers lets more hosts report a disk, from one age of the report to another.
func (f *sickFleet) addOthers(count int, disk hosthealth.Disk, began, last time.Duration) {
	for i := range count {
		host := pair.HostID(fmt.Sprint("other", i))
		f.Track(host, disk, f.view.Now.Add(-began))
		f.Track(host, disk, f.view.Now.Add(-last))
	}
}

func TestLeaveSickPrimary(t *testing.T) {
	const slow, notWell, many = hosthealth.DiskSlow, pair.ReasonMirrorNotWell, pair.ReasonManyHostsSick
	async := protocol.DurabilityFindings{Unconfirmed: "some"}
	leftAgo := func(d time.Duration) func(*sickFleet) {
		return func(f *sickFleet) { f.Record.LeftSick = f.view.Wall - d.Milliseconds() }
	}
	sickOf := func(sick, all int) func(*sickFleet) {
		return func(f *sickFleet) { f.view.PairedHosts = all; f.addOthers(sick-1, slow, 0, 0) }
	}
	failChecks := func(onlyTimedOut bool) func(*sickFleet) {
		return func(f *sickFleet) {
			e := &f.primary.Engine
			e.NotReady, e.SwitchoverBlocked, e.OnlyTimedOut = "no", "no", onlyTimedOut
		}
	}
	runScript := func(f *sickFleet) {
		f.view.Campaigns = []campaign.Campaign{{ID: "x", Kind: campaign.Run, Steps: []campaign.Step{{Host: "b"}}}}
	}
	for name, c := range map[string]struct {
		change func(*sickFleet)
		want   pair.Reason
	}{
		"slow":              {func(*sickFleet) {}, ""},
		"hung":              {func(f *sickFleet) { f.primary.Health.Disk = hosthealth.DiskHung }, ""},
		"a node is down":    {func(f *sickFleet) { f.view.NodeProblem = &pair.Refusal{Reason: "DOWN"} }, ""},
		"exposed":           {func(f *sickFleet) { f.Record.Right = pair.RightSole }, pair.ReasonExposed},
		"paused":            {func(f *sickFleet) { f.Record.Mode = pair.ModeManual }, pair.ReasonNotAutomatic},
		"observed":          {func(f *sickFleet) { f.Record.Mode = pair.ModeObserve }, pair.ReasonNotAutomatic},
		"strict":            {func(f *sickFleet) { f.Record.Policy.Strict = true }, pair.ReasonStrict},
		"in a drill":        {func(f *sickFleet) { f.Record.Drill = &pair.Drill{} }, pair.ReasonProcedureUnderWay},
		"in a campaign":     {runScript, campaign.ReasonUnderWay},
		"mirror drained":    {func(f *sickFleet) { f.view = newView("a") }, campaign.ReasonDrained},
		"mirror silent":     {func(f *sickFleet) { f.Watch.Seen[0].At = f.view.Now.Add(-time.Minute) }, pair.ReasonMirrorSilent},
		"mirror not ready":  {func(f *sickFleet) { f.mirror.Engine.NotReady = "no" }, pair.ReasonCheckFailed},
		"mirror detached":   {func(f *sickFleet) { f.mirror.Engine.Following = false }, pair.ReasonNotFollowing},
		"mirror critical":   {func(f *sickFleet) { f.mirror.Engine.Critical = "no" }, pair.ReasonCriticalWarning},
		"mirror sick":       {func(f *sickFleet) { f.mirror.Health.Disk = slow }, pair.ReasonHostSick},
		"mirror's CPU":      {func(f *sickFleet) { f.mirror.Health.State = hosthealth.Sick }, pair.ReasonHostSick},
		"mirror suspect":    {func(f *sickFleet) { f.mirror.Health.Disk = hosthealth.DiskSuspect }, notWell},
		"mirror overloaded": {func(f *sickFleet) { f.mirror.Health.State = hosthealth.Overloaded }, notWell},
		"older mirror":      {func(f *sickFleet) { f.mirror.Health = hosthealth.Verdict{} }, notWell},
		"small backlog":     {func(f *sickFleet) { f.mirror.Engine.ServeIn = 2 * time.Second }, ""},
		"large backlog":     {func(f *sickFleet) { f.mirror.Engine.ServeIn = 20 * time.Second }, notWell},

		"primary's checks time out": {failChecks(true), ""},
		"primary's checks fail":     {failChecks(false), pair.ReasonCheckFailed},
		"asynchronous commits": {
			func(f *sickFleet) { f.reportFindings(async) }, pair.ReasonLossNotExcluded,
		},
		"asynchronous before the agent restarted": {
			func(f *sickFleet) { f.reportFindings(async, protocol.DurabilityFindings{Unchecked: true}) }, pair.ReasonLossNotExcluded,
		},
		"synchronous again":      {func(f *sickFleet) { f.reportFindings(async, protocol.DurabilityFindings{}) }, ""},
		"primary never observed": {func(f *sickFleet) { f.primary.Engine.Primary = false }, pair.ReasonLossNotExcluded},

		"left 59 minutes ago":     {leftAgo(59 * time.Minute), pair.ReasonLeftRecently},
		"left an hour ago":        {leftAgo(time.Hour), ""},
		"left by a fast clock":    {leftAgo(-time.Minute), pair.ReasonLeftRecently},
		"left by a wrong clock":   {leftAgo(-24 * time.Hour), ""},
		"new leader":              {func(f *sickFleet) { f.Watch.Since = f.view.Now.Add(-time.Second) }, many},
		"2 of 6":                  {sickOf(2, 6), ""},
		"3 of 6":                  {sickOf(3, 6), many},
		"9 of 10,000":             {sickOf(9, 10_000), ""},
		"10 of 10,000":            {sickOf(10, 10_000), many},
		"others are only suspect": {func(f *sickFleet) { f.addOthers(2, hosthealth.DiskSuspect, 0, 0) }, many},
		"others are well":         {func(f *sickFleet) { f.addOthers(2, hosthealth.DiskWell, 0, 0) }, ""},
		"others were sick before": {func(f *sickFleet) { f.addOthers(5, slow, time.Hour, 0) }, ""},
		"others just recovered":   {func(f *sickFleet) { f.addOthers(2, slow, 90*time.Second, 20*time.Second) }, many},
		"others have recovered":   {func(f *sickFleet) { f.addOthers(2, slow, 90*time.Second, 70*time.Second) }, ""},
	} {
		f := newSickFleet(t)
		c.change(f)
		acts := f.Scan(f.view, []*campaign.Pair{f.Pair})
		if leaves := len(acts) == 1; leaves != (c.want == "") || !ShouldLeave(&f.Record, &f.Watch, f.view.Now) {
			t.Errorf("%s: actions %+v", name, acts)
		}
		wantReason(t, name, f.CheckLeave(f.view, f.Pair), c.want)
	}
}

func TestOnlyASickDiskAndThePolicyCauseAMove(t *testing.T) {
	for name, change := range map[string]func(*sickFleet){
		"policy off":     func(f *sickFleet) { f.Record.Policy.Health.LeaveSick = false },
		"link or CPU":    func(f *sickFleet) { f.primary.Health.Disk = hosthealth.DiskWell },
		"only suspect":   func(f *sickFleet) { f.primary.Health.Disk = hosthealth.DiskSuspect },
		"report too old": func(f *sickFleet) { f.view.Now = f.view.Now.Add(time.Minute) },
	} {
		f := newSickFleet(t)
		if change(f); ShouldLeave(&f.Record, &f.Watch, f.view.Now) {
			t.Errorf("%s: the primary would be left", name)
		}
	}
}

func TestScansEndAfterRecovery(t *testing.T) {
	f := newSickFleet(t)
	f.view.Now = f.view.Now.Add(forgetDelay + time.Second)
	if f.Scan(f.view, nil); f.Next != pair.Never {
		t.Errorf("the next scan is at %v", f.Next)
	}
}

func TestUnattendedWorkAvoidsASickHost(t *testing.T) {
	rolling := &campaign.Campaign{Kind: campaign.Restart}
	for name, c := range map[string]struct {
		req  Request
		want pair.Reason
	}{
		"failback":           {Request{Request: pair.SwitchoverRequest{}, Automatic: true}, pair.ReasonHostSick},
		"drill":              {Request{Request: pair.DrillRequest{}}, pair.ReasonHostSick},
		"rolling restart":    {Request{Request: pair.RestartRequest{}, Campaign: rolling}, pair.ReasonHostSick},
		"rolling switchover": {Request{Request: pair.SwitchoverRequest{}, Campaign: rolling}, pair.ReasonHostSick},
		"operator":           {Request{Request: pair.SwitchoverRequest{}}, ""},
		"forced failover":    {Request{Request: pair.ForcedFailoverRequest{}, Campaign: rolling}, ""},
	} {
		p := newPair(t, "sales")
		p.Watch.Seen[0].Report.Health.State = hosthealth.Sick
		wantReason(t, name, Admit(newView(), *p, c.req).Refusal(), c.want)
	}
}
