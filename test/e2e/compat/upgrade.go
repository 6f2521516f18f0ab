package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

const (
	pairName = "sales"
	// stepTimeout only ends a run that hangs. Step durations are measured by make matrix.
	stepTimeout = 3 * time.Minute
)

// upgrade is a running system whose programs are replaced one process at a time.
type upgrade struct {
	*fleet.Fleet
	old, next release
	bin       string // symbolic links to the programs that the next start uses
	pair      *fleet.Pair
	agents    map[*fleet.Host]release
	clients   *fleet.Clients
	scraper   *fleet.ClientMachine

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
	lead := func(i int) step {
		n := u.Nodes[i]
		return step{"make " + n.ID + " the leader", func(ctx context.Context) error { return u.lead(ctx, n) }}
	}
	ctl := func(r release, args ...string) step {
		return step{fmt.Sprintf("witnessctl of %s: %s", r.name, args), func(ctx context.Context) error {
			return u.ctl(ctx, r, args...)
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
// both hosts must have every acknowledged row.
func checkUpgrade(ctx context.Context, old, next release) error {
	u := &upgrade{old: old, next: next, bin: filepath.Join(filepath.Dir(old.bin), "installed")}
	err := os.Mkdir(u.bin, 0o755)
	for _, program := range programs {
		err = errors.Join(err, u.install(program, old))
	}
	if err != nil {
		return err
	}
	u.Fleet, err = fleet.Start(ctx, fleet.Options{
		Engine: "postgres", Pairs: []string{pairName}, Namespaces: true, Programs: u.bin,
	})
	if err != nil {
		return err
	}
	defer u.Close()
	u.pair = u.Pairs[0]
	u.agents = map[*fleet.Host]release{u.pair.Hosts[0]: old, u.pair.Hosts[1]: old}
	if u.scraper, err = u.NewClientMachine("scraper"); err != nil {
		return err
	}
	if _, err := u.WaitArmed(ctx, stepTimeout); err != nil {
		return err
	}
	if u.clients, err = u.pair.Run(ctx, u.pair.Hosts[0], u.pair.PerHostWriters()); err != nil {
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
	u.clients.Stop()
	return u.checkRows(ctx)
}

// install makes the next start of a program use a release. Running processes are not affected.
func (u *upgrade) install(program string, r release) error {
	link := filepath.Join(u.bin, program)
	if err := os.Symlink(r.path(program), link+".new"); err != nil {
		return err
	}
	return os.Rename(link+".new", link)
}

// poll repeats a check until it passes or ctx ends.
func poll(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// waitHealthy waits until the pair is armed and its primary has acknowledged a new commit.
func (u *upgrade) waitHealthy(ctx context.Context) error {
	start := time.Now()
	return poll(ctx, func() error {
		pair, err := u.Get(ctx, pairName)
		if err != nil {
			return err
		}
		if !fleet.Armed(pair) {
			return fmt.Errorf("the pair is not armed: %s", pair.GetFailoverBlocked().GetDetail())
		}
		if _, ok := u.clients.FirstOn(pair.GetPrimary(), start); !ok {
			return fmt.Errorf("%s accepts no writes", pair.GetPrimary())
		}
		return nil
	})
}

func (u *upgrade) ctl(ctx context.Context, r release, args ...string) error {
	if err := u.install(witnessctl, r); err != nil {
		return err
	}
	if out, err := u.Ctl(ctx, args...); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func (u *upgrade) lead(ctx context.Context, n *fleet.Node) error {
	return poll(ctx, func() error {
		if leader, err := u.Leader(ctx); err != nil || leader == n {
			return err
		}
		return errors.Join(errors.New("another node leads"), u.ctl(ctx, u.old, "node", "transfer", "--to", n.ID))
	})
}

// restartNode restarts a node with a release, and waits until it has caught up.
func (u *upgrade) restartNode(ctx context.Context, n *fleet.Node, r release) error {
	n.Stop()
	if err := errors.Join(u.install(witnessd, r), n.Start()); err != nil {
		return err
	}
	return poll(ctx, func() error {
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
	_, mirror, errHosts := u.pair.Primary()
	if err := errors.Join(errPair, errHosts, u.install(agent, u.next)); err != nil {
		return err
	}
	u.agents[mirror] = u.next
	mirror.RestartAgent()
	return poll(ctx, func() error {
		after, err := u.Get(ctx, pairName)
		switch {
		case err != nil:
			return err
		case after.GetEpoch() != before.GetEpoch():
			return fmt.Errorf("the epoch went from %d to %d", before.GetEpoch(), after.GetEpoch())
		case !mirror.Probe("/mirror"):
			return errors.New("the new agent does not report a replicating mirror")
		}
		return nil
	})
}

// failOver cuts the primary's power, waits for a commit on the other host, and boots the first with the release it had.
func (u *upgrade) failOver(ctx context.Context) error {
	primary, mirror, err := u.pair.Primary()
	if err != nil {
		return err
	}
	cut := time.Now()
	primary.Kill()
	err = poll(ctx, func() error {
		if _, ok := u.clients.FirstOn(mirror.Name, cut); !ok {
			return fmt.Errorf("%s has not taken over", mirror.Name)
		}
		return nil
	})
	return errors.Join(err, u.install(agent, u.agents[primary]), primary.Start())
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
	return errors.Join(errRecord, errEvents, compare("metrics and labels", u.metrics, metrics))
}

// checkRows waits until both hosts have every acknowledged row.
func (u *upgrade) checkRows(ctx context.Context) error {
	if overlap := u.clients.Overlap(); overlap > 0 {
		return fmt.Errorf("both hosts acknowledged commits at the same time, %d times", overlap)
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for _, h := range u.pair.Hosts {
		err := poll(ctx, func() error {
			lost, err := u.clients.Lost(ctx, h)
			if err == nil && lost > 0 {
				return fmt.Errorf("%s lacks %d acknowledged rows", h.Name, lost)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	fmt.Printf("  both hosts have all %d acknowledged rows\n", len(u.clients.Answers()))
	return nil
}
