package main

import (
	"context"
	"errors"

	"github.com/witnessd/witnessd/test/lab"
	"github.com/witnessd/witnessd/test/testenv"
)

// The events.
const (
	switchover  = "switchover"
	planned     = "planned" // only the applications behind PgBouncer run
	crash       = "crash"
	lostHost    = "lost-host"
	lostHostLAN = "lost-host-lan"
	lostMirror  = "lost-mirror"
	cutLink     = "cut-link"  // between the hosts, which the balancer and the witness still reach
	failOpen    = "fail-open" // a switchover while no target of the balancer is healthy
)

const defaultProfile, lanProfile = "default", "lan"

type event struct {
	name, title, profile string
	systems              []string // nil: all
}

var events = []event{
	{switchover, "switchover", defaultProfile, nil},
	{crash, "crash", defaultProfile, nil},
	{lostHost, "lost host", defaultProfile, nil},
	{planned, "planned work", defaultProfile, []string{postgres}},
	{lostHostLAN, "lost host, `lan`", lanProfile, []string{postgres, mariadb}},
	{lostMirror, "lost mirror", defaultProfile, []string{inCloud}},
	{cutLink, "link between the hosts cut", defaultProfile, []string{inCloud}},
	{failOpen, "switchover, no healthy target", defaultProfile, []string{inCloud}},
}

// causeEvent causes the nth run of an event, and returns the host that it has left without power, if any.
func (l *appLab) causeEvent(ctx context.Context, name string, n int, primary *lab.Host) (off *lab.Host, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	mirror := partnerOf(l.Pair, primary)
	switch {
	case name == crash:
		return nil, primary.KillDatabase()
	case name == lostHost, name == lostHostLAN:
		return primary, l.manager.powerOff(primary)
	case name == lostMirror:
		return mirror, l.manager.powerOff(mirror)
	case name == cutLink:
		return nil, errors.Join(primary.CutToward(mirror), mirror.CutToward(primary), l.balancer.awaitHealthy(ctx, 1))
	case name == switchover, name == failOpen, n%2 == 0:
		return nil, l.manager.switchOver(ctx, primary)
	case n%6 == 1:
		return nil, l.Command(ctx, "pair", "restart", lab.PairName)
	case n%6 == 3:
		return primary, primary.ShutDown(ctx)
	}
	return mirror, mirror.ShutDown(ctx)
}

func partnerOf(p *lab.Pair, h *lab.Host) *lab.Host {
	if h == p.Hosts[0] {
		return p.Hosts[1]
	}
	return p.Hosts[0]
}

// manager is a failover manager.
type manager interface {
	// awaitReady waits until a failover is possible, and returns the primary.
	awaitReady(ctx context.Context) (*lab.Host, error)
	switchOver(ctx context.Context, from *lab.Host) error
	powerOff(h *lab.Host) error
	powerOn(ctx context.Context, h *lab.Host) error
}

type witness struct{ *lab.Lab }

func (w witness) awaitReady(ctx context.Context) (*lab.Host, error) {
	if _, err := w.WaitHealthy(ctx, stepTimeout); err != nil {
		return nil, err
	}
	primary, _, err := w.Pair.Primary()
	return primary, err
}

func (w witness) switchOver(ctx context.Context, _ *lab.Host) error {
	return w.Command(ctx, "pair", "switchover", lab.PairName)
}

func (witness) powerOff(h *lab.Host) error {
	h.Kill()
	return nil
}

func (witness) powerOn(_ context.Context, h *lab.Host) error { return h.Start() }

type patroniManager struct{ lab.Patroni }

// awaitReady also asks the leader's server, because Patroni's own view lags behind.
func (p patroniManager) awaitReady(ctx context.Context) (leader *lab.Host, err error) {
	err = testenv.Poll(ctx, stepTimeout, func() (err error) {
		if leader, err = p.AwaitReady(ctx); err != nil {
			return err
		}
		return leader.CheckSQL(ctx, "select count(*) from pg_stat_replication where sync_state = 'sync'", "1")
	})
	return leader, err
}

func (p patroniManager) switchOver(ctx context.Context, from *lab.Host) error {
	return p.Lab.Outside().Do(func() error {
		return lab.RunProgram(ctx, "env", "-i", "patronictl", "-c", p.ConfigPath(from), "switchover", "--force",
			"--leader", from.Name, "--candidate", partnerOf(p.Lab.Pair, from).Name)
	})
}

func (patroniManager) powerOff(h *lab.Host) error { return h.Machine().PowerOff() }

func (p patroniManager) powerOn(ctx context.Context, h *lab.Host) error {
	return errors.Join(h.Machine().PowerOn(), p.StartMember(ctx, h))
}
