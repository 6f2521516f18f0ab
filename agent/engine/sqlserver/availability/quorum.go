package availability

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/supervisor"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// resetInterval is the minimum time between two resets of a configuration-only replica: it needs time to connect.
const resetInterval = 10 * time.Second

// readOther reads the pair's groups on another instance, and checks that it holds another replica of each. An
// address may lead to any instance: to this one, if it is that of a gate.
func readOther(ctx context.Context, client *sqlserver.Client, own views) (views, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	address := client.Address()
	groups, err := client.Groups(ctx)
	if err != nil {
		return nil, err
	}
	there, _ := selectGroups(own.names(), groups)
	for i, v := range there {
		switch {
		case !v.known:
			return nil, fmt.Errorf("the instance at %s has no availability group %s", address, v.name)
		case v.Group.ID != own[i].Group.ID:
			return nil, fmt.Errorf("%w: the availability group %s is %s here and %s at %s; nothing was changed",
				engine.ErrForeign, v.name, own[i].Group.ID, v.Group.ID, address)
		case v.Group.ReplicaID == own[i].Group.ReplicaID:
			return nil, fmt.Errorf("%s leads to this instance itself", address)
		}
	}
	return there, nil
}

// readPartner reads the pair's groups on the peer's instance.
func (e *Engine) readPartner(ctx context.Context, peer engine.Peer, own views) (views, error) {
	client := sqlserver.NewClient(e.Config, peer.Address)
	defer client.Close()
	return readOther(ctx, client, own)
}

// checkSequence refuses a replica whose copy of a group's configuration is older than another replica's.
func checkSequence(own, there views) error {
	for _, v := range own {
		switch other := there.byName(v.name); {
		case v.isPrimary():
		case !other.known:
			return fmt.Errorf("the group %s has appeared during the check", v.name)
		case v.Group.Sequence < other.Group.Sequence:
			server, _ := other.localReplica()
			return fmt.Errorf("this replica's copy of the configuration of %s is stale (sequence number %d, and %d on %s), "+
				"so it may lack commits", v.name, v.Group.Sequence, other.Group.Sequence, server.Server)
		}
	}
	return nil
}

// thirdReplica is the instance that holds the configuration-only replicas. No agent runs beside it.
type thirdReplica struct {
	cfg sqlserver.Config
	log *slog.Logger

	mu        sync.Mutex
	lastReset time.Time
}

// clientAddress returns the address on which the instance accepts clients.
func (t *thirdReplica) clientAddress(own views) (string, error) {
	for _, v := range own {
		if _, ok := v.configReplica(); !ok {
			return "", fmt.Errorf("the group %s has no configuration-only replica", v.name)
		}
	}
	if t.cfg.ConfigurationReplica != "" {
		return t.cfg.ConfigurationReplica, nil
	}
	replica, _ := own[0].configReplica()
	endpoint, err := sqlserver.DialAddress(replica.Endpoint)
	if err != nil {
		return "", err
	}
	host, _, err := net.SplitHostPort(endpoint)
	return net.JoinHostPort(host, "1433"), err
}

// withSession opens a new connection, reads the pair's groups on the configuration-only replica, and passes them
// to use.
func (t *thirdReplica) withSession(ctx context.Context, own views, use func(*sqlserver.Client, views) error) error {
	address, err := t.clientAddress(own)
	if err != nil {
		return err
	}
	client := sqlserver.NewConfigurationReplicaClient(t.cfg, address)
	defer client.Close()
	there, err := readOther(ctx, client, own)
	for i, v := range there {
		if replica, _ := own[i].configReplica(); v.Group.ReplicaID != replica.ID {
			err = fmt.Errorf("the instance there is not %s, the configuration-only replica of %s", replica.Server, v.name)
		}
	}
	if err != nil {
		return supervisor.WithRemedy(fmt.Errorf("read the configuration-only replica at %s: %w", address, err),
			"check that the instance runs, the key configuration_replica, and the agent's login there")
	}
	return use(client, there)
}

// checkAccess returns the groups as the replica shows them, and fails unless the agent could also make it rejoin.
func (t *thirdReplica) checkAccess(ctx context.Context, own views) (there views, err error) {
	err = t.withSession(ctx, own, func(client *sqlserver.Client, seen views) error {
		there = seen
		if err := client.CheckRights(ctx, sqlserver.RightGroup); err != nil {
			return fmt.Errorf("on the configuration-only replica at %s: %w", client.Address(), err)
		}
		return nil
	})
	return there, err
}

// rejoin returns the groups as the replica shows them, and makes it vote again where it does not. It stays RESOLVING
// after a restart until it is told to be a secondary, and a secondary may not find a new primary until it has been
// offline; Microsoft's agent sends the same statements. Whether they work shows in the primary's view.
func (t *thirdReplica) rejoin(ctx context.Context, own views) (there views, err error) {
	err = t.withSession(ctx, own, func(client *sqlserver.Client, seen views) error {
		there = seen
		ctx, cancel := context.WithTimeout(ctx, pollTimeout)
		defer cancel()
		mayReset := sync.OnceValue(t.mayReset)
		for i, v := range seen {
			var err error
			if lost := own[i].isPrimary() && !own[i].thirdConnected(); lost && mayReset() {
				err = resetReplica(ctx, client, v.name)
			} else if !v.isResolving() {
				continue
			}
			err = errors.Join(err, client.Exec(ctx, sqlserver.GroupSecondary(v.name)))
			t.log.InfoContext(ctx, "told the configuration-only replica to rejoin", "group", v.name, "error", err)
		}
		return nil
	})
	return there, err
}

func (t *thirdReplica) allowReset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastReset = time.Time{}
}

func (t *thirdReplica) mayReset() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if clock.Since(t.lastReset) < resetInterval {
		return false
	}
	t.lastReset = clock.Now()
	return true
}

// reconnect makes the replica rejoin if this primary has lost it.
func (t *thirdReplica) reconnect(ctx context.Context, own views) {
	if own.all(view.thirdConnected) || !own.all(view.hasThird) {
		return
	}
	if _, err := t.rejoin(ctx, own); err != nil {
		t.log.DebugContext(ctx, "the configuration-only replica cannot be reached", "error", err)
	}
}

// thirdConnected reports whether this primary is connected to the configuration-only replica.
func (v view) thirdConnected() bool {
	third, ok := v.configReplica()
	return ok && third.Connected == connected
}
