package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/internal/view"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

const (
	pairName = lab.PairName
	// stepTimeout only ends a run that hangs.
	stepTimeout = 3 * time.Minute
)

// upgrade is a running system whose programs are replaced one process at a time.
type upgrade struct {
	*lab.Lab
	old, next release
	clients   *lab.Clients
	scraper   lab.Machine

	// What the old release showed before the upgrade.
	metrics features
	record  *witnessv1.Pair
	events  []*witnessv1.Event
}

type step struct {
	name string
	do   func(context.Context) error
}

func (u *upgrade) steps() []step {
	node := func(i int, r release) step {
		return step{"restart node " + u.Nodes[i].ID + " with " + r.name, func(ctx context.Context) error {
			return u.restartNode(ctx, u.Nodes[i], r)
		}}
	}
	lead := func(i int) step { return step{"make " + u.Nodes[i].ID + " the leader", u.Nodes[i].Lead} }
	ctl := func(r release, args ...string) step {
		return step{fmt.Sprintf("witnessctl of %s: %s", r.name, args), func(ctx context.Context) error {
			u.SetPrograms(witnessctl, r.bin)
			return u.Command(ctx, args...)
		}}
	}
	failover := step{"cut the primary's power", u.failOver}
	upgradeMirror := step{"upgrade the mirror's agent", u.upgradeMirror}
	return []step{
		ctl(u.old, "pair", "label", pairName, "team=payroll"),
		ctl(u.old, "pair", "switchover", pairName), failover,
		{"record the old release's state and metrics", u.recordOld},

		node(0, u.next), lead(0), failover,
		node(1, u.next), lead(2), ctl(u.next, "pair", "switchover", pairName),
		node(1, u.old), // a rollback
		node(1, u.next), node(2, u.next), ctl(u.old, "pair", "switchover", pairName),

		upgradeMirror, failover, failover, // to the new agent, and back to the old one
		ctl(u.next, "pair", "switchover", pairName), upgradeMirror,
		ctl(u.next, "pair", "switchover", pairName), failover,
		{"compare state and metrics", u.compareWithOld},
	}
}

// checkUpgrade upgrades a witness and a pair. After every step the pair must be armed and accept writes, and in the end
// the checker must pass the history.
func checkUpgrade(ctx context.Context, old, next release) (err error) {
	u := &upgrade{old: old, next: next}
	spec := lab.Spec{Options: lab.Options{Engine: "postgres", Namespaces: true, Programs: old.bin}}
	if u.Lab, err = lab.StartLab(ctx, spec); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, u.Finish()) }()
	if u.scraper, err = u.NewMachine("scraper"); err != nil {
		return err
	}
	if u.clients, err = u.Pair.Run(ctx, u.Pair.Hosts[0], u.Pair.PerHostWriters()); err != nil {
		return err
	}
	defer u.clients.Stop()
	for _, s := range u.steps() {
		fmt.Println(" ", s.name)
		stepCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		if err = s.do(stepCtx); err == nil {
			err = u.waitHealthy(stepCtx)
		}
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w\n%s", s.name, err, u.AllLogs(15))
		}
	}
	result := u.clients.Check(ctx)
	fmt.Printf("  checked %d commits and %d reads\n", result.Commits, result.Reads)
	return result.Err()
}

// waitHealthy waits until the pair is armed and its primary has acknowledged a new commit.
func (u *upgrade) waitHealthy(ctx context.Context) error {
	start := time.Now()
	return testenv.Poll(ctx, stepTimeout, func() error {
		pair, err := u.Get(ctx, pairName)
		if err != nil {
			return err
		}
		_, ok := u.clients.FirstOn(pair.GetPrimary(), start)
		return cmp.Or(lab.CheckHealth(pair), testenv.Want(ok, "%s accepts no writes", pair.GetPrimary()))
	})
}

// restartNode restarts a node with a release, and waits until it has caught up.
func (u *upgrade) restartNode(ctx context.Context, n *lab.Node, r release) error {
	n.Stop()
	u.SetPrograms(n.ID, r.bin)
	if err := n.Start(); err != nil {
		return err
	}
	return testenv.Poll(ctx, stepTimeout, func() error {
		if running, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", n.Pid())); err != nil || running != r.path(witnessd) {
			return errors.Join(fmt.Errorf("the node runs %q, not %s", running, r.path(witnessd)), err)
		}
		pair, errPair := u.Get(ctx, pairName)
		status, errStatus := n.Status(ctx)
		if errPair != nil || status.GetLeader() == "" || status.GetAppliedIndex() < pair.GetAsOf().GetIndex() {
			return errors.Join(errors.New("the node has not caught up"), errPair, errStatus)
		}
		return nil
	})
}

// upgradeMirror restarts the mirror's agent with the new release. That must not move the primary.
func (u *upgrade) upgradeMirror(ctx context.Context) error {
	before, errPair := u.Get(ctx, pairName)
	_, mirror, errHosts := u.Pair.Primary()
	if err := errors.Join(errPair, errHosts); err != nil {
		return err
	}
	u.SetPrograms(mirror.Name, u.next.bin)
	mirror.RestartAgent()
	exited := time.Now()
	return testenv.Poll(ctx, stepTimeout, func() error {
		sinceExit := time.Since(exited)
		after, err := u.Get(ctx, pairName)
		isFromNewAgent := func(h *witnessv1.HostState) bool {
			return h.GetHost() == mirror.Name && h.GetHeard() && h.GetAge().AsDuration() < sinceExit
		}
		switch {
		case err != nil:
			return err
		case after.GetEpoch() != before.GetEpoch():
			return fmt.Errorf("the epoch went from %d to %d", before.GetEpoch(), after.GetEpoch())
		case !slices.ContainsFunc(view.AllHosts(after), isFromNewAgent):
			return errors.New("the witness has no report from the new agent")
		case !mirror.Probe("/mirror"):
			return errors.New("the new agent does not report a replicating mirror")
		}
		return nil
	})
}

// failOver cuts the primary's power, waits for a commit on the other host, and boots the first with the release it had.
func (u *upgrade) failOver(ctx context.Context) error {
	primary, mirror, err := u.Pair.Primary()
	if err != nil {
		return err
	}
	cut := time.Now()
	primary.Kill()
	_, err = u.clients.WaitCommit(ctx, mirror, cut)
	return errors.Join(err, primary.Start())
}

func (u *upgrade) recordOld(ctx context.Context) error {
	var errRecord, errEvents, errMetrics error
	u.record, errRecord = u.Get(ctx, pairName)
	u.events, errEvents = u.Events(ctx, pairName, 1)
	u.metrics, errMetrics = u.scrape(ctx)
	return errors.Join(errRecord, errEvents, errMetrics)
}

func (u *upgrade) compareWithOld(ctx context.Context) error {
	record, errRecord := u.Get(ctx, pairName)
	events, errEvents := u.Events(ctx, pairName, 1)
	metrics, errMetrics := u.scrape(ctx)
	if err := errors.Join(errRecord, errEvents, errMetrics); err != nil {
		return err
	}
	if record.GetId() != u.record.GetId() || !slices.Equal(record.GetLabels(), u.record.GetLabels()) ||
		!proto.Equal(record.GetPolicy().GetLease(), u.record.GetPolicy().GetLease()) {
		errRecord = fmt.Errorf("the pair was %v and is %v", u.record, record)
	}
	same := func(a, b *witnessv1.Event) bool {
		return a.GetSequence() == b.GetSequence() && a.GetKind() == b.GetKind() && a.GetCause() == b.GetCause() &&
			slices.Equal(a.GetHash(), b.GetHash())
	}
	if n := len(u.events); n == 0 || len(events) < n || !slices.EqualFunc(u.events, events[:n], same) {
		errEvents = fmt.Errorf("the history does not begin with the %d events of the old release", n)
	}
	u.metrics.dropAbsentWarnings(metrics)
	return errors.Join(errRecord, errEvents, compare("metrics and labels", u.metrics, metrics, u.next.announced))
}
