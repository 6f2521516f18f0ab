package availability

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// pollTimeout bounds one poll of an instance. Only local polls follow the profile: a failover waits this long for a
// lost host, and a late renewal of the write lease blocks the next one.
const pollTimeout = 2 * time.Second

// snapshot is the result of one poll.
type snapshot struct {
	began time.Time // nothing in it is older
	run   string    // of the process
	views
	missing []string                // configured groups that the instance lacks, and that are left out of views
	outside views                   // the instance's groups that are not the pair's
	states  []sqlserver.DatabaseRow // of the pair's databases
}

// leftBehind reports whether a group outside the pair has the pair's hosts: it was probably forgotten, or is listed
// on the partner only.
func (l snapshot) leftBehind(v view) bool {
	partner, _ := l.views[0].partnerReplica()
	other, ok := v.partnerReplica()
	return ok && strings.EqualFold(other.Server, partner.Server) && v.Group.ClusterType == sqlserver.ClusterExternal
}

// readSnapshot reads the named groups and their databases.
func readSnapshot(ctx context.Context, client *sqlserver.Client, names []string) (snapshot, error) {
	l := snapshot{began: clock.Now()}
	groups, err := client.Groups(ctx)
	if err != nil {
		return snapshot{}, err
	}
	l.views, l.outside = selectGroups(names, groups)
	l.views, l.missing = l.splitMissing()
	l.states, err = client.Databases(ctx)
	if err != nil {
		return snapshot{}, err
	}
	own := map[string]bool{}
	for _, d := range l.localDatabases() {
		own[strings.ToLower(d.Database)] = true
	}
	l.states = slices.DeleteFunc(l.states, func(r sqlserver.DatabaseRow) bool { return !own[strings.ToLower(r.Name)] })
	return l, nil
}

// poll reads the local instance and updates the stored state.
func (e *Engine) poll(ctx context.Context) (snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, pollTimeout))
	defer cancel()
	p, err := e.Process.Look(ctx)
	if err != nil {
		return snapshot{}, fmt.Errorf("look for the SQL Server process: %w", err)
	}
	if !p.Running {
		return snapshot{}, sqlserver.ErrStopped
	}
	l, err := readSnapshot(ctx, e.Client, e.Config.GroupNames())
	l.run = p.Run
	if err == nil {
		e.recordSnapshot(l)
	}
	return l, err
}

// recordSnapshot updates the stored state, unless a newer snapshot was already recorded. It saves in the
// background, so that a hung disk cannot block a health check.
func (e *Engine) recordSnapshot(l snapshot) {
	e.pollMu.Lock()
	defer e.pollMu.Unlock()
	e.mu.Lock()
	newest := !l.began.Before(e.last.began)
	if newest {
		e.last = l
		switch {
		case l.all(view.isSettled):
			e.configuring = time.Time{}
		case e.configuring.IsZero():
			e.configuring = l.began
		}
	}
	e.mu.Unlock()
	if !newest || l.id() == "" {
		return
	}
	// A group that is new, or misspelled in the configuration, must not lose its clients for that.
	e.lease.setGroups(append(l.names(), filter(l.outside, func(v view) bool {
		return l.leftBehind(v) && v.isPrimary() && v.Lease.Known && !v.Lease.Unlimited
	}).names()...))
	before := e.memory.Read()
	if reflect.DeepEqual(before, before.withSnapshot(l)) {
		return
	}
	e.memory.Set(func(m *stored) { *m = m.withSnapshot(l) })
	e.memory.SaveBeside(e.Instance, "an agent restart would lose the latest synchronization state")
}

// checkGroups rejects groups that are unsupported or differ from the partner's. A recreated or unrelated group
// with the same name has another GUID.
func (e *Engine) checkGroups(l snapshot, peer engine.Peer) error {
	own := l.id()
	if own == "" {
		own = e.memory.Read().Group
	}
	if id := systemID(own); own != "" && peer.SystemID != "" && id != peer.SystemID {
		return fmt.Errorf("%w: the availability group %s is %s here and %s on the partner; nothing was changed. Check that "+
			"both instances are replicas of one group, and that both configurations name it first",
			engine.ErrForeign, l.views[0].name, id, peer.SystemID)
	}
	return checkUsable(l.views)
}

func systemID(group string) string { return sqlserver.GroupID(sqlserver.GroupRow{ID: group}) }
