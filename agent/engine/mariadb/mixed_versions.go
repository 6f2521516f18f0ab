//go:build linux

package mariadb

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/agent/warning"
)

// observeVersion reports the running server's version, and whether it is supported.
func (e *Engine) observeVersion(text string, state *engine.State) {
	state.ServerVersion, _, _ = strings.Cut(text, "-")
	v, err := e.inst.CheckVersion(text)
	switch {
	case err != nil:
		state.NotPromotable = err.Error()
		warn(state, warning.VersionUnsupported.With(err.Error(), ""))
	case v.IsUntested():
		warn(state, warning.VersionUntested.With(
			"this agent has not been tested with MariaDB "+v.Series()+", which allow_untested_version permits",
			"rehearse a failover, a rejoin and a clone before you rely on the pair"))
	}
}

func queryVersion(ctx context.Context, s *sqlconn.Session) (instance.Version, error) {
	found, err := s.QueryRow(ctx, "select version() as version")
	if err != nil {
		return instance.Version{}, err
	}
	return instance.ParseVersion(found["version"])
}

func (e *Engine) queryPeerVersion(ctx context.Context, peer engine.Peer) (instance.Version, error) {
	ctx, cancel := context.WithTimeout(ctx, instance.PartnerTimeout)
	defer cancel()
	peer.Password = nil // Only Follow replaces the stored password.
	s, err := e.inst.ConnectPartner(ctx, peer)
	if err != nil {
		return instance.Version{}, err
	}
	defer s.Close()
	return queryVersion(ctx, s)
}

// checkCloneVersion refuses to clone a primary of a later release series, whose files this host's server cannot use.
func (f *rejoin) checkCloneVersion(ctx context.Context, why string) error {
	own, errOwn := f.inst.ProgramVersion(ctx, instance.ServerProgram)
	primary, errPrimary := f.queryPeerVersion(ctx, f.peer)
	if err := errors.Join(errOwn, errPrimary); err != nil {
		return fmt.Errorf("compare the version with that of %s: %w", f.peer.Host, err)
	}
	f.olderSource = primary.IsOlderSeries(own)
	if own.IsOlderSeries(primary) {
		return fmt.Errorf("MariaDB %s cannot restore a backup of %s, which runs %s; upgrade this host, which needs a "+
			"clone: %s", own.Series(), f.peer.Host, primary.Series(), why)
	}
	return nil
}

// describeOlderVersion returns a warning's text if this standby's release series is older than its primary's.
func (e *Engine) describeOlderVersion(ctx context.Context, s *sqlconn.Session) (string, error) {
	peer := e.currentPeer()
	if peer.Address == "" {
		return "", nil
	}
	primary, err := e.queryPeerVersion(ctx, peer)
	if err != nil {
		return "", nil //nolint:nilerr // ProbePartner reports a primary that cannot be queried.
	}
	own, err := queryVersion(ctx, s)
	if err != nil || !own.IsOlderSeries(primary) {
		return "", err
	}
	return fmt.Sprintf("this host runs MariaDB %s and %s runs %s: schema changes may not replicate correctly, and a "+
		"clone is impossible", own.Series(), peer.Host, primary.Series()), nil
}
